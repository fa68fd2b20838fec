"""A program that lists what a release offered, or says what of such a list today's code does not offer.

`list` reads the release in the working directory; `check` reads the arguments of `broken` as JSON.
"""

from __future__ import annotations

import ast
import dis
import inspect
import json
import sys
from collections.abc import Iterator
from importlib import import_module
from inspect import Parameter
from pathlib import Path
from typing import Any

PACKAGES = ("component_base", "certs", "store", "control_plane", "node", "cluster", "balsa_cluster")
POSITIONAL = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
# What makes a class a dataclass, a named tuple, a container, a context manager or a callable.
SPECIAL = (
    *("__dataclass_fields__", "_asdict"),
    *(
        "__len__",
        "__iter__",
        "__next__",
        "__contains__",
        "__getitem__",
        "__setitem__",
        "__aiter__",
        "__anext__",
    ),
    *("__enter__", "__exit__", "__aenter__", "__aexit__", "__await__", "__call__"),
)

Parameters = list[tuple[str, int, bool]]  # name, kind, whether it has a default
Offers = dict[str, dict[str, Parameters | None]]  # module → `function` or `Class.method` → its parameters


def offered() -> Offers:
    if Path("balsa_compat").exists():  # its adapters would hide the release's own parameters
        import_module("balsa_compat.hook").leave_out()
    files = [file for package in PACKAGES for file in sorted(Path(package).rglob("*.py"))]
    names = [".".join(file.with_suffix("").parts).removesuffix(".__init__") for file in files]
    return {name: dict(_of_module(name)) for name in names if not name.endswith("__main__")}


def _of_module(name: str) -> Iterator[tuple[str, Parameters | None]]:
    module = import_module(name)
    for public in (*getattr(module, "__all__", ()), *_constants(module)):
        yield public, None
    for public, value in _public(module):
        if getattr(value, "__module__", None) != name or getattr(value, "__name__", None) != public:
            continue
        yield public, _parameters(value)
        for member, parameters in _members(value) if inspect.isclass(value) else ():
            yield f"{public}.{member}", parameters


def _members(owner: type) -> Iterator[tuple[str, Parameters | None]]:
    """Yield the public members of a class, also the inherited ones, and the special ones that it has."""
    for base in reversed(owner.__mro__[:-1]):  # an override comes later, and replaces what it overrides
        is_ours = base.__module__.partition(".")[0] in PACKAGES
        for member, held in _public(base):
            is_method = inspect.isfunction(held) or isinstance(held, classmethod | staticmethod)
            yield member, _parameters(getattr(owner, member)) if is_method and is_ours else None
        yield from ((member, None) for member in SPECIAL if vars(base).get(member) is not None)


def _constants(module: Any) -> list[str]:
    """List the public constants and type aliases that a module assigns itself, and does not merely import."""
    tree = ast.parse(Path(module.__file__).read_bytes())
    assignments = [each for each in tree.body if isinstance(each, ast.Assign | ast.AnnAssign)]
    names = (each for statement in assignments for each in ast.walk(statement) if isinstance(each, ast.Name))
    stored = {each.id for each in names if isinstance(each.ctx, ast.Store)}
    return [name for name, _ in _public(module) if name in stored and name[0].isupper()]


def _public(holder: Any) -> list[tuple[str, Any]]:
    return [(name, value) for name, value in vars(holder).items() if not name.startswith("_")]


def _parameters(function: Any) -> Parameters | None:
    try:
        found = inspect.signature(function).parameters.values()
    except (TypeError, ValueError):
        return None
    return [
        (each.name, each.kind, each.default is not each.empty)
        for each in found
        if each.kind not in (each.VAR_POSITIONAL, each.VAR_KEYWORD)
        and not (each.name.startswith("_") and each.default is not each.empty)  # private state
    ]


def broken(offered: Offers, by_name_from: dict[str, str]) -> Iterator[tuple[str, str]]:
    """Yield each name that a program of then cannot use, with the reason."""
    for module, names in offered.items():
        try:
            _import_both_ways(module)
        except (ImportError, AttributeError) as error:
            yield module, str(error)
            continue
        for name, then in names.items():
            if first := by_name_from.get(f"{module}:{name}"):
                at = [each[0] for each in then].index(first)
                then[at:] = [(each[0], Parameter.KEYWORD_ONLY, each[2]) for each in then[at:]]
            if why := _problem(module, name, then):
                yield f"{module}:{name}", why


def _import_both_ways(module: str) -> None:
    """Do `from a import b` and `import a.b`, which look for `b` under different names when `a` has moved."""
    package, _, name = module.rpartition(".")
    found = getattr(__import__(package, fromlist=[name]), name) if package else import_module(name)
    today = import_module(module)
    if today.__name__ != module and found is not today:
        raise ImportError(f"`from {package} import {name}` gives {found}")


def _problem(module: str, name: str, then: Parameters | None) -> str:
    owner, _, member = name.rpartition(".")
    holder = sys.modules[module]
    if owner and (holder := getattr(holder, owner, None)) is None:
        return ""  # said of the class
    # `hasattr` would miss the `value` of an enum, and find the `__call__` of a metaclass.
    if then is None and any(member in vars(base) for base in getattr(holder, "__mro__", ())):
        return ""
    if member in SPECIAL:
        return "is gone"
    if not hasattr(holder, member):
        return "" if then is None and owner and _is_set_on_instances(holder, member) else "is gone"
    if then is None:
        return ""
    found = getattr(holder, member)
    if not callable(found):
        return "cannot be called"
    ways = [each for each in _ways_to_call(found) if each is not None]
    if not ways or _takes_anything(found) or any(_takes(now, then) for now in ways):
        return ""
    return f"took {_shown(then)}, takes {_shown(ways[0])}"


def _ways_to_call(found: Any) -> list[Parameters | None]:
    """List the parameters of today's function and of its adapter, if it has one."""
    is_class = inspect.isclass(found)
    for each in (found.__init__, found.__new__) if is_class else (found,):
        if hasattr(each, "adapter"):  # which takes today's function first
            return [_parameters(each.today)[is_class:], _parameters(each.adapter())[1 + is_class :]]
    return [_parameters(found)]


def _takes_anything(function: Any) -> bool:
    """Recognise a method that passes `*args, **kwargs` on. An adapted function is checked by its two ways."""
    both = inspect.CO_VARARGS | inspect.CO_VARKEYWORDS
    return (
        inspect.isfunction(function)
        and not hasattr(function, "adapter")
        and function.__code__.co_flags & both == both
    )


def _takes(now: Parameters, then: Parameters) -> bool:
    """Say whether each argument of then, given by position or by name, reaches the parameter of that name."""
    positional_now, positional_then = ([p[0] for p in each if p[1] in POSITIONAL] for each in (now, then))
    required_now, required_then = ({p[0] for p in each if not p[2]} for each in (now, then))
    return (
        positional_now[: len(positional_then)] == positional_then
        and {p[0] for p in then} <= {p[0] for p in now}
        and required_now <= required_then
    )


def _is_set_on_instances(owner: type, name: str) -> bool:
    """Recognise a property or a slot that has become a plain attribute."""
    if name in getattr(owner, "__dataclass_fields__", ()):
        return True
    methods = [getattr(each, "today", each) for each in vars(owner).values() if inspect.isfunction(each)]
    steps = (step for each in methods for step in dis.get_instructions(each))
    return any((step.opname, step.argval) == ("STORE_ATTR", name) for step in steps)


def _shown(parameters: Parameters) -> str:
    return "(" + ", ".join(f"{name}=" if has_default else name for name, _, has_default in parameters) + ")"


if __name__ == "__main__":
    json.dump(offered() if sys.argv[1] == "list" else dict(broken(**json.load(sys.stdin))), sys.stdout)
