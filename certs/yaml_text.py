"""YAML as kubectl reads it (sigs.k8s.io/yaml over go-yaml v2), which is neither version of the specification:
`yes` is true, `012` is ten, `12:30` and `2024-01-01` are strings, and a number without a fraction is an integer.
The result is JSON: keys are strings, and unknown tags mean nothing. PyYAML only parses the syntax.

This lies in the lowest package because kubeconfigs need it. It imports nothing of Balsa, so that the test kit can
load it by its path.
"""

from __future__ import annotations

import codecs
import contextlib
import json
import math
import re
from base64 import b64decode
from collections.abc import Iterator
from typing import Any

import yaml

MAX_NODES = 400_000  # of a document with aliases, once they are expanded; more is an attack, not a manifest
MAX_DEPTH = 250  # of nested collections; orjson writes no more than 255

_TAG = "tag:yaml.org,2002:"
_WORDS = {
    **dict.fromkeys(("y", "Y", "yes", "Yes", "YES", "true", "True", "TRUE", "on", "On", "ON"), True),
    **dict.fromkeys(("n", "N", "no", "No", "NO", "false", "False", "FALSE", "off", "Off", "OFF"), False),
    **dict.fromkeys(("", "~", "null", "Null", "NULL")),
}
_TYPES = {"null": type(None), "bool": bool, "int": int, "float": float}
_NOT_FINITE = re.compile(r"[-+]?\.(inf|Inf|INF)|\.(nan|NaN|NAN)")
_INT = re.compile(r"[-+]?(?:0[bB][01]+|0[xX][0-9a-fA-F]+|0[oO][0-7]+|(?P<octal>0[0-7]*)|[1-9][0-9]{0,19})")
_FLOAT = re.compile(r"[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?")
_EXPONENT_FROM = 1e21  # Go writes greater numbers with one
_Base: Any = getattr(yaml, "CSafeLoader", yaml.SafeLoader)


def load(raw: bytes | str) -> Any:
    """Read the one document. Raises yaml.YAMLError."""
    return yaml.load(raw, Loader)  # noqa: S506 - it makes only JSON's types


def load_all(raw: bytes | str) -> Iterator[Any]:
    """Read the documents of a file of manifests, which may be JSON. Raises yaml.YAMLError."""
    with contextlib.suppress(ValueError, RecursionError):
        if isinstance(found := json.loads(raw), dict):  # YAML lacks JSON's escapes of surrogate pairs
            return iter([found])
    data = raw.encode() if isinstance(raw, str) else raw
    for separator in (b"\n---\n", b"\n---\r\n"):  # files that were joined keep their byte order marks
        data = data.replace(separator + codecs.BOM_UTF8, separator)
    return yaml.load_all(data, Loader)


def dump(value: Any, **options: Any) -> str:
    """Write a value so that kubectl and PyYAML both read it back: strings such as `n` and `1e3` are quoted."""
    return str(yaml.dump(value, Dumper=_Dumper, sort_keys=False, **options))


class Loader(_Base):  # type: ignore[misc]
    """Builds values from the parser's events. `duplicates`: the line and name of each key that was set again."""

    def __init__(self, stream: Any) -> None:
        super().__init__(stream)
        self.duplicates: list[tuple[int, str]] = []
        self._anchors: dict[str, tuple[Any, int]] = {}  # the value, and its number of nodes
        self._nodes = 0

    def check_data(self) -> bool:
        if self.check_event(yaml.StreamStartEvent):
            self.get_event()
        return not self.check_event(yaml.StreamEndEvent)

    def get_data(self) -> Any:
        self.get_event()
        self._anchors, self._nodes = {}, 0
        value = self._value(self.get_event(), 0)
        self.get_event()
        return value

    def get_single_data(self) -> Any:
        value = self.get_data() if self.check_data() else None
        if self.check_data():
            raise _refusal(self.get_event(), "but found another document")
        return value

    def _value(self, event: Any, depth: int) -> Any:
        if depth > MAX_DEPTH:
            raise _refusal(event, "exceeded max depth")
        if isinstance(event, yaml.AliasEvent):
            return self._aliased(event)
        before, self._nodes = self._nodes, self._nodes + 1
        if isinstance(event, yaml.ScalarEvent):
            value = _scalar(event)
        elif isinstance(event, yaml.MappingStartEvent):
            value = self._mapping(depth + 1)
        else:
            value = []
            while not isinstance(item := self.get_event(), yaml.SequenceEndEvent):
                value.append(self._value(item, depth + 1))
        if event.anchor is not None:
            self._anchors[event.anchor] = value, self._nodes - before
        return value

    def _aliased(self, event: Any) -> Any:
        """Share the anchor's value. It expands in JSON, so a few lines can stand for gigabytes."""
        if event.anchor not in self._anchors:
            raise _refusal(event, f"unknown anchor '{event.anchor}' referenced")
        value, nodes = self._anchors[event.anchor]
        self._nodes += nodes
        if self._nodes > MAX_NODES:
            raise _refusal(event, "document contains excessive aliasing")
        return value

    def _mapping(self, depth: int) -> dict[str, Any]:
        """Read up to the mapping's end. Unlike in the specification, `<<` overrides the keys before it."""
        mapping: dict[str, Any] = {}
        while not isinstance(event := self.get_event(), yaml.MappingEndEvent):
            key, value = self._value(event, depth), self._value(self.get_event(), depth)
            merges = key == "<<" and isinstance(event, yaml.ScalarEvent) and not event.style
            for name, item in _merged(event, value) if merges else ((_key(event, key), value),):
                if name in mapping:
                    self.duplicates.append((event.start_mark.line + 1, name))
                mapping[name] = item
        return mapping


class _Dumper(yaml.SafeDumper):
    def resolve(self, kind: Any, value: Any, implicit: Any) -> Any:
        """Make the emitter quote a string that is none to go-yaml."""
        tag = super().resolve(kind, value, implicit)  # type: ignore[no-untyped-call]
        is_plain_string = kind is yaml.ScalarNode and implicit[0] and tag == f"{_TAG}str"
        return None if is_plain_string and _plain(value) is not value else tag


def _merged(event: Any, value: Any) -> list[tuple[str, Any]]:
    sources = value if isinstance(value, list) else [value]
    if not all(isinstance(each, dict) for each in sources):
        raise _refusal(event, "map merge requires map or sequence of maps as the value")
    return [pair for each in reversed(sources) for pair in each.items()]


def _key(event: Any, key: Any) -> str:
    if isinstance(key, str):
        return key
    if not isinstance(key, int | float):
        raise _refusal(event, f"unsupported map key of type {type(key).__name__}")
    return json.dumps(key)


def _scalar(event: Any) -> Any:
    text: str = event.value
    if event.tag is None:
        value = _plain(text) if event.implicit[0] else text
    elif (kind := event.tag.removeprefix(_TAG)) in _TYPES:
        value = _plain(text)
        if type(value) is not _TYPES[kind] and (kind, type(value)) != ("float", int):
            raise _refusal(event, f"cannot decode `{text}` as a !!{kind}")
    else:
        return _binary(event) if kind == "binary" else text
    if not isinstance(value, float):
        return value
    if not math.isfinite(value):
        raise _refusal(event, f"unsupported value: {text}")
    return int(value) if value.is_integer() and abs(value) < _EXPONENT_FROM else value


def _plain(text: str) -> Any:
    """Resolve a scalar without quotes."""
    if text in _WORDS:
        return _WORDS[text]
    if text[0] not in "+-.0123456789":
        return text
    digits = text.replace("_", "")
    if found := _INT.fullmatch(digits):
        number = int(digits, 8 if found["octal"] else 0)
        if -(2**63) <= number < 2**64:
            return number
    if _FLOAT.fullmatch(digits) and math.isfinite(float(digits)):
        return float(digits)
    return math.nan if _NOT_FINITE.fullmatch(text) else text


def _binary(event: Any) -> str:
    try:
        return b64decode("".join(event.value.split()), validate=True).decode(errors="replace")
    except ValueError:
        raise _refusal(event, "!!binary value contains invalid base64 data") from None


def _refusal(event: Any, why: str) -> yaml.YAMLError:
    return yaml.constructor.ConstructorError(None, None, why, event.start_mark)
