"""Helpers for adapters, which let a function be called with the arguments of an earlier release.

An adapter takes today's function and then the arguments of an earlier release. It gets the calls that fit its own
parameters and not today's. A call that fits both is today's, unless the adapter claims it with `when`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import cache
from inspect import Parameter, Signature, signature
from typing import Any, TypeVar

Function = Callable[..., Any]
F = TypeVar("F", bound=Function)

_CLAIMS: dict[Function, Callable[..., bool]] = {}


def when(is_old: Callable[..., bool]) -> Callable[[F], F]:
    """Claim calls that fit today's parameters too. `is_old` gets the arguments of the call."""

    def claim(adapter: F) -> F:
        _CLAIMS[adapter] = is_old
        return adapter

    return claim


def took(parameters: str, convert: Callable[..., Mapping[str, Any]] = dict, /, **added: Any) -> Function:
    """Make the adapter of a function that took `parameters`; `name=` is one with a default.

    It passes each argument on by its name, through `convert`, together with values for what was `added` since.
    """
    words = ["today", *parameters.split()]
    kind = Parameter.POSITIONAL_OR_KEYWORD
    then = [
        Parameter(w.rstrip("="), kind, default=None if w.endswith("=") else Parameter.empty) for w in words
    ]

    def adapter(today: Function, *args: Any, **kwargs: Any) -> Any:
        by_name = dict(zip((each.name for each in then[1:]), args, strict=False), **kwargs)
        return today(**{**added, **convert(**by_name)})

    # `dataclasses.replace` passes today's fields beside the old one that it was given.
    vars(adapter)["__signature__"] = Signature([*then, Parameter("others", Parameter.VAR_KEYWORD)])
    return adapter


def renamed(old: str, new: str) -> Function:
    return lambda **given: {new if name == old else name: value for name, value in given.items()}


def without(unused: str) -> Function:
    return lambda **given: {name: value for name, value in given.items() if name != unused}


def has(kind: type | tuple[type, ...], position: int, name: str = "") -> Callable[..., bool]:
    """Make a test for `when`: is the argument at this position, or of this name, of that type?"""

    def test(*args: Any, **kwargs: Any) -> bool:
        return isinstance(args[position] if position < len(args) else kwargs.get(name), kind)

    return test


def is_old_call(today: Function, adapter: Function, args: tuple[Any, ...], kwargs: dict[str, Any]) -> bool:
    is_claimed = adapter in _CLAIMS and _CLAIMS[adapter](*args, **kwargs)
    return (is_claimed or not _fits(today, args, kwargs)) and _fits(adapter, (today, *args), kwargs)


def _fits(function: Function, args: tuple[Any, ...], kwargs: dict[str, Any]) -> bool:
    try:
        _signature(function).bind(*args, **kwargs)
    except TypeError:
        return False
    return True


_signature = cache(signature)
