"""One change as the journal's readers get it: its time, its author, its object, its cause and the changed
fields."""

from collections.abc import Callable, Container, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import orjson

from balsa_control_plane.api import protobuf
from balsa_control_plane.api.meta import Object
from balsa_control_plane.journal.format import Kind
from balsa_control_plane.journal.parts import Packed
from balsa_control_plane.journal.sealing import NoKey

# These fields change with every write, and tell a reader nothing.
SILENT = frozenset({"metadata.managedFields", "metadata.resourceVersion", "metadata.generation"})
BY = ("name", "type", "uid", "containerPort", "port", "ip", "key")  # keys that identify list entries

Decrypt = Callable[[str, bytes], bytes]  # an object's name and its value in the store; raises NoKey


class Reference(NamedTuple):
    """The name of an object. `group` is "" for the core group, and `namespace` is "" if it is cluster-scoped."""

    group: str
    resource: str  # plural
    namespace: str
    name: str

    def __str__(self) -> str:
        return "/".join(self)

    @classmethod
    def parse(cls, text: str) -> Reference:
        group, resource, namespace, name = text.split("/", 3)
        return cls(group, resource, namespace, name)


class Difference(NamedTuple):
    """A changed field.

    `before` or `after` is None if it was absent. A list's entries are named by their key, as in
    `spec.containers[web].image`. For a list whose entries have a new order, both values list those keys.
    If a mapping gains or loses fields that are `null`, both values are mappings of only those fields.
    """

    path: str
    before: Any
    after: Any


@dataclass(frozen=True, slots=True)
class Change:
    """One change to an object.

    `cause` is the revision of the change that triggered the controller which made this one, or 0 if that is
    unknown or the author is a person.
    """

    revision: int
    time_ms: int
    object: Reference
    kind: Kind
    user: str
    verb: str
    agent: str
    cause: int
    _before: Packed | None = field(repr=False)
    _after: Packed | None = field(repr=False)
    _read: Callable[[str, Packed], Object] = field(repr=False)

    def before(self) -> Object | None:
        """Return the object before the change, or None if there was none or the journal does not know it.

        Raises BadJournal, and NoKey for a Secret without the journal's key.
        """
        return self._unpack_object(self._before)

    def after(self) -> Object | None:
        """Return the object after the change, or None if it was deleted. Raises what `before` raises."""
        return self._unpack_object(self._after)

    def differences(self) -> list[Difference]:
        """Return the fields that this change modified, except those that are of no interest to a reader.

        For a Secret, they have only names and never values.
        """
        try:
            before = self.before() or {}
            after = self.after() or {}
        except NoKey:
            return []
        if not before or not after:
            return []
        found = differences(before, after, skipped=SILENT)
        if self.object[:2] == ("", "secrets"):
            return [
                Difference(difference.path, _redact(difference.before), _redact(difference.after))
                for difference in found
            ]
        return list(found)

    def _unpack_object(self, packed: Packed | None) -> Object | None:
        return self._read(str(self.object), packed) if packed is not None else None


def decode(value: bytes) -> Object:
    """Decode an object as a store keeps it, in JSON or in kube-apiserver's protobuf."""
    obj: Object = protobuf.decode(value)[2] if value.startswith(protobuf.MAGIC) else orjson.loads(value)
    return obj


def is_equal(one: Any, other: Any) -> bool:
    """Tell whether two JSON values are the same. Unlike in Python, `true` is not `1`. `1.0` is, as in JSON."""
    if one != other:
        return False
    if not isinstance(one, dict | list):
        return isinstance(one, bool) == isinstance(other, bool)
    # Both comparisons run in C. Fields are visited only if their order or the type of a value differs.
    with suppress(orjson.JSONEncodeError):  # The value is nested too deeply for the encoder.
        if orjson.dumps(one) == orjson.dumps(other):
            return True
    if isinstance(one, dict):
        return all(is_equal(value, other[key]) for key, value in one.items())
    return all(map(is_equal, one, other))


def differences(
    before: Any, after: Any, path: str = "", skipped: Container[str] = ()
) -> Iterator[Difference]:
    """Yield the differences between two values in field order, each at the deepest path possible. The
    fields at the paths `skipped` are not compared."""
    if path in skipped or is_equal(before, after):
        return
    if isinstance(before, dict) and isinstance(after, dict):
        removed = {key: None for key, value in before.items() if value is None and key not in after}
        added = {key: None for key, value in after.items() if value is None and key not in before}
        if removed or added:
            yield Difference(path or ".", removed, added)
        for key in (*before, *(item for item in after if item not in before)):
            yield from differences(before.get(key), after.get(key), f"{path}.{key}" if path else key, skipped)
    elif isinstance(before, list) and isinstance(after, list) and (by := _told_apart_by(before, after)):
        old, new = ({str(entry[by]): entry for entry in entries} for entries in (before, after))
        if [name for name in old if name in new] != [name for name in new if name in old]:
            yield Difference(path, list(old), list(new))
        for name in (*old, *(item for item in new if item not in old)):
            yield from differences(old.get(name), new.get(name), f"{path}[{name}]", skipped)
    else:
        yield Difference(path, before, after)


def _told_apart_by(before: list[Any], after: list[Any]) -> str | None:
    """Return a field that identifies the entries of both lists, because all have it and its values are unique, or
    None if there is none.
    """
    for by in BY:
        if all(
            all(isinstance(entry, Mapping) and by in entry for entry in entries)
            and len({str(entry[by]) for entry in entries}) == len(entries)
            for entries in (before, after)
        ):
            return by
    return None


def _redact(value: Any) -> Any:
    return None if value is None else "***"
