"""`python -m tests.packaging.difference_table` writes the manual's table of differences from their register."""

import importlib
import pkgutil
import re
from pathlib import Path

from control_plane.api import register
from control_plane.api.register.difference import Difference

PAGE = Path(__file__).parents[2] / "docs/maintainers/differences.md"
_TABLE = re.compile(r"(?<=<!-- register -->\n).*(?=<!-- /register -->)", re.DOTALL)


def registered():
    """Return every registered difference, by the name of its constant."""
    names = (each.name for each in pkgutil.iter_modules(register.__path__))
    modules = (importlib.import_module(f"{register.__name__}.{name}") for name in names)
    return [
        (name, it) for module in modules for name, it in vars(module).items() if isinstance(it, Difference)
    ]


def page():
    """Return the page as it should be."""
    lines = ["", "| ID | Kubernetes | Balsa | Warning | Strict |", "|---|---|---|---|---|"]
    for each in sorted((it for _, it in registered()), key=lambda it: (not it.refusal, it.notice, it.id)):
        notice = ", ".join(filter(None, (each.notice, each.condition)))
        status = int(each.refusal) if each.refusal else ""
        lines.append(f"| `{each.id}` | {each.kubernetes} | {each.balsa} | {notice} | {status} |")
    return _TABLE.sub(lambda _: "\n".join([*lines, "", ""]), PAGE.read_text())


if __name__ == "__main__":
    PAGE.write_text(page())
