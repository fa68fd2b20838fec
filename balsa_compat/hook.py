"""The import hook that serves `table`. Every process imports this file, so it imports nothing but the table."""

import sys

from balsa_compat.table import CALLS, MODULES, NAMES

TYPE_CHECKING = False  # `typing` is memory that every pod's shim would pay for
if TYPE_CHECKING:
    from collections.abc import Sequence
    from importlib.machinery import ModuleSpec

OURS = ("certs", "store", "control_plane", "node", "cluster", "balsa_cluster", "balsa_compat")


class Finder:
    """Finds the modules that have moved. With `adapts`, it also completes those that have lost a name."""

    def __init__(self, adapts: bool) -> None:
        self.adapts = adapts

    def find_spec(
        self, name: str, path: "Sequence[str] | None", target: object = None
    ) -> "ModuleSpec | None":
        if not name.startswith(OURS):
            return None
        if (today := name_today(name)) != name:
            from balsa_compat.serving import moved

            return moved(name, today)
        if self.adapts and (name in NAMES or name in CALLS):
            from balsa_compat.serving import completed

            return completed(name, path)
        return None


def install(*, adapts: bool | None = None) -> None:
    """Install the hook; the first call decides. Balsa's own processes do without adapters."""
    if not any(isinstance(each, Finder) for each in sys.meta_path):
        sys.meta_path.insert(0, Finder(not _is_our_process() if adapts is None else adapts))


def name_today(name: str) -> str:
    """Follow the rows of a module, or else those of the nearest package around it."""
    package = name
    while package:
        if package in MODULES:
            return name_today(MODULES[package] + name.removeprefix(package))
        package = package.rpartition(".")[0]
    return name


def _is_our_process() -> bool:
    """Recognise `python -m store.api` and the like, and the helpers of a node, which run as `python -S -c`."""
    if sys.argv[:1] == ["-m"]:  # as it is while Python looks for that module
        module = sys.orig_argv[-len(sys.argv)].removeprefix("-m")
        return module.partition(".")[0] in OURS
    return bool(sys.flags.no_site) and sys.argv[:1] == ["-c"]
