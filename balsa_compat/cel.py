"""The functions on CEL values and types that release c7c3ed4 offered."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import reduce
from typing import Any
from urllib.parse import SplitResult, urlsplit

from balsa_compat.adapters import Function, has, renamed, took, when, without
from control_plane.cel import functions, literals, operators
from control_plane.cel.budget import Budget
from control_plane.cel.errors import CompileError, Issue
from control_plane.cel.lexer import Token
from control_plane.cel.types import DYN, NULL, Type, is_nullable, is_variable
from control_plane.cel.unification import Bindings
from control_plane.cel.values import Duration, Optional

STRING_COST_DIVISOR = 10

# Costs


def charge_for(self: Budget, size: int) -> None:
    self.charge(-(-size // STRING_COST_DIVISOR))


def text_cost(*arguments: Any) -> int:
    return 1 + sum(len(each) for each in arguments if isinstance(each, str | bytes)) // STRING_COST_DIVISOR


def item_cost(*arguments: Any) -> int:
    return 1 + sum(len(each) for each in arguments if isinstance(each, list | dict))


def matching_cost(text: str, pattern: str) -> int:
    return 1 + (len(text) // STRING_COST_DIVISOR + 1) * (len(pattern) // 4 + 1)


# Operators


def contains(today: Function, item: Any, holder: Any, budget: Budget) -> Any:
    budget.charge(len(holder) if isinstance(holder, list) else 0)
    return today(item, holder)


def add(today: Function, one: Any, other: Any, budget: Budget) -> Any:
    total = today(one, other)
    if isinstance(total, list):
        budget.charge(len(one) + len(other))
    elif isinstance(total, str | bytes):
        charge_for(budget, len(total))
    return total


def index(holder: Any, key: Any) -> Any:
    found = _element(holder, key)
    if not found.present:
        raise operators.missing(holder, key)
    return found.value


def optional_index(holder: Any, key: Any) -> Optional:
    if isinstance(holder, Optional):
        return optional_index(holder.value, key) if holder.present else holder
    return _element(holder, key)


def select(holder: Any, name: str) -> Any:
    return optional_index(holder, name) if isinstance(holder, Optional) else index(holder, name)


def select_optional(holder: Any, name: str) -> Optional:
    return optional_index(holder, name)


def _element(holder: Any, key: Any) -> Optional:
    if not isinstance(holder, list | dict):
        raise operators.no_overload()
    found = operators.element(holder, key)
    return Optional(None, False) if found is operators.ABSENT else Optional(found)


# The library

format_ = took("self name check", pattern_size=0)
parts = property(lambda self: urlsplit(self.text))


@when(has(SplitResult, 2))
def url(today: Function, self: Any, text: str, parts: SplitResult) -> None:
    today(self, text, parts.scheme, parts.netloc.rpartition("@")[2], parts.path, parts.query)


@when(has(int, 0, "value"))
def nanoseconds(today: Function, value: int) -> Duration:
    return Duration(value)


def sum_(items: list[Any]) -> Any:
    return reduce(operators.add, items) if items else 0


def sum_durations(items: list[Any]) -> Duration:
    return Duration(sum(each.nanos for each in items))


def or_(optional: Optional, other: Optional) -> Optional:
    return optional if optional.present else other


def or_value(optional: Optional, other: Any) -> Any:
    return optional.value if optional.present else other


def reverse(text: str) -> str:
    return text[::-1]


# Tokens

token = took("self kind text at value=", without("value"))


def tokens(today: Callable[..., list[Token]], text: str) -> list[Token]:
    def tell(at: int, why: str) -> None:
        raise CompileError(text, [Issue(at, why)])

    return today(text, tell)


def _value(self: Token) -> Any:
    with suppress(literals.BadLiteral):
        return literals.value_of(self) if self.kind in ("int", "uint", "double", "string", "bytes") else None
    return None


value = property(_value)

# Types

variable = took("letter", renamed("letter", "name"))
type_ = property(lambda self: type_names().get(self.name, Type(self.name)))


@when(has(Type, 1))
def type_value(today: Function, self: Any, type: Type) -> None:
    today(self, type.name)


def type_names() -> Mapping[str, Type]:
    return {**functions._opaque, **functions.TYPE_NAMES}


def assignable(target: Type, given: Type, bound: dict[str, Type] | None = None) -> bool:
    """Say whether `given` can stand where `target` is wanted, and bind the variables of `target`."""
    bindings = Bindings()
    bindings._bound = dict(bound or {})
    fits = bindings.assignable(target, given)
    if fits and bound is not None:
        bound.update(bindings._bound)
    return fits


def substitute(type_: Type, bound: Mapping[str, Type]) -> Type:
    if is_variable(type_):
        return bound.get(type_.name, DYN)
    return Type(type_.name, tuple(substitute(each, bound) for each in type_.parameters), type_.fields_of)


def join(one: Type, other: Type) -> Type:
    """Find the type of what may be either."""
    if one == other:
        return one
    if NULL in (one, other):
        held = other if one == NULL else one
        return held if is_nullable(held) else DYN
    if one.name == other.name and one.parameters and len(one.parameters) == len(other.parameters):
        return Type(one.name, tuple(map(join, one.parameters, other.parameters)))
    return DYN


def common(nodes: Sequence[Any], types: Sequence[Type], mixed: bool, tell: Callable[[int, str], Any]) -> Type:
    """Find the type that all have; one that has another is told, unless they may be mixed."""
    found = types[0] if types else DYN
    for node, each in zip(nodes[1:], types[1:], strict=True):
        if not (mixed or assignable(found, each)):
            tell(node.at, f"expected type '{found}' but found '{each}'")
            return found
        found = join(found, each)
    return found
