"""Converts records to the bucket `key` of etcd's database, and back. It is nearly all of a snapshot file.

revision → mvccpb.KeyValue;  revision = main:u64 "_" sub:u64 ["t" for a deletion]
"""

import re
from bisect import bisect_left
from collections.abc import Iterable, Iterator
from functools import lru_cache, partial
from itertools import chain
from operator import attrgetter
from random import Random
from struct import Struct

import msgspec

from balsa_base.encodings.protobuf import bytes_field, read_varint, varint
from balsa_store.bbolt.pages import LEAF_ELEMENT, PAGE
from balsa_store.bbolt.writer import NODE_BYTES, Columns, Entry, Leaf
from balsa_store.mvcc import slices
from balsa_store.mvcc.cold import plain
from balsa_store.mvcc.messages import KeptRecord, Record
from balsa_store.mvcc.snapshot import Damaged, MvccView
from balsa_store.protobuf import records as wire
from balsa_store.protobuf.reader import declare, read

REVISION = Struct(">QcQ")
TOMBSTONE = b"t"

_ONE_BYTE_NUMBERS = 0x80
_LONG_SIZES_BYTES = 2 * 4  # what the sizes of a key and a value can take beyond their first bytes
_LONG_NUMBERS_BYTES = 8 + 11  # the same for a version, and the field of a lease
_RECORDS_PER_SAMPLE = 64
_SAMPLES_PER_RUN = 32  # so a run has about 2,000 records

# What follows the key in a KeyValue as etcd writes it: the two revisions, the version, and the value's size.
_NUMBER = rb"([\x80-\xff]{0,8}+[\x00-\x7f])"
_match_numbers = re.compile(rb"\x10%b\x18%b\x20%b(?:\x2a%b)?" % ((_NUMBER,) * 4)).match

_mod_revision = attrgetter("mod_revision")


class KeyValue(msgspec.Struct):
    key: bytes = b""
    create_revision: int = 0
    mod_revision: int = 0
    version: int = 0
    value: bytes = b""
    lease: int = 0


declare(KeyValue, "key:1 create_revision:2 mod_revision:3 version:4 value:5 lease:6")


# -- writing --


def key_leaves(view: MvccView) -> Iterator[Leaf | None]:
    """Divide the view's records into leaves, in the order of their revisions. No value is read before its leaf is
    written."""
    revision = sub = 0  # of the last record so far
    for records in chain(_by_revision(view.base()), view.log()):
        yield None
        if not records:
            continue
        sizes = _most_entry_bytes(records)
        for part in slices.within(sizes, NODE_BYTES - PAGE.size):
            members = records[part]
            first = members[0]
            first_sub = sub + 1 if first.mod_revision == revision else 0
            name = REVISION.pack(first.mod_revision, b"_", first_sub) + (b"" if first.version else TOMBSTONE)
            yield Leaf(name, sum(sizes[part]), partial(_entries, members, first_sub))
            revision = members[-1].mod_revision
            begins = bisect_left(members, revision, key=_mod_revision)
            sub = len(members) - 1 - begins + (0 if begins else first_sub)


def _by_revision(pieces: Iterable[list[KeptRecord]]) -> Iterator[list[KeptRecord]]:
    """Sort records by their revisions in short steps, and yield them in runs, of which some are empty.

    A sample of the revisions gives the bounds of the runs. Merging sorted pieces would take several times as long.
    The sample is random, because every 64th key may be of one kind, and older than all others.
    """
    draw = Random(0).choices  # noqa: S311  # The same state gives the same file.
    waiting = []
    sample: list[int] = []
    for piece in pieces:
        waiting.append(piece)
        sample += map(_mod_revision, draw(piece, k=-(-len(piece) // _RECORDS_PER_SAMPLE)))
        yield []
    bounds = sorted(sample)[_SAMPLES_PER_RUN::_SAMPLES_PER_RUN]
    runs: list[list[KeptRecord]] = [[] for _ in range(len(bounds) + 1)]
    waiting.reverse()
    while waiting:
        for record in waiting.pop():
            runs[bisect_left(bounds, record.mod_revision)].append(record)
        yield []
    runs.reverse()
    while runs:
        yield sorted(runs.pop(), key=_mod_revision)


def _most_entry_bytes(records: list[KeptRecord]) -> list[int]:
    """Return the most that each of these records, which are in the order of their revisions, takes in a leaf."""
    # Each field has a byte for its tag. In the usual entry, the two sizes and the version take one byte each.
    usual_bytes = LEAF_ELEMENT.size + REVISION.size + 2 * (1 + len(varint(records[-1].mod_revision))) + 3 * 2
    limit_bytes = usual_bytes + _ONE_BYTE_NUMBERS
    return [
        size_bytes
        if type(record) is Record
        and (size_bytes := len(record.key) + len(record.value) + usual_bytes) < limit_bytes
        and record.version < _ONE_BYTE_NUMBERS
        and not record.lease
        else usual_bytes + _most_unusual_bytes(record)
        for record in records
    ]


def _most_unusual_bytes(record: KeptRecord) -> int:
    numbers_bytes = _LONG_NUMBERS_BYTES if record.lease or record.version >= _ONE_BYTE_NUMBERS else 0
    return len(record.key) + record.value_bytes + _LONG_SIZES_BYTES + numbers_bytes


def _entries(kept: list[KeptRecord], first_sub: int) -> Columns:
    records = plain(kept)
    values = wire.key_values(records)
    names: list[bytes] = []
    pack = REVISION.pack
    revision = records[0].mod_revision
    sub = first_sub
    for record in records:
        if record.mod_revision != revision:
            revision = record.mod_revision
            sub = 0
        if record.version:
            names.append(pack(revision, b"_", sub))
        else:
            values[len(names)] = bytes_field(1, record.key)
            names.append(pack(revision, b"_", sub) + TOMBSTONE)
        sub += 1
    return names, values


# -- reading --


def records(entries: Iterable[Entry]) -> Iterator[Record]:
    """Yield the records of the bucket's entries. Raises Damaged, Malformed."""
    before = 0
    last_main = b""
    for name, data in entries:
        # The changes of one revision differ only in their last bytes.
        if len(name) != REVISION.size or name[:9] != last_main:
            revision, is_deletion = parse_revision(name)
            if revision < before:
                raise Damaged(f"revision {revision} comes after {before}")
            before = revision
            last_main = name[:9]
            if is_deletion:
                yield Record(read(KeyValue, data).key, b"", 0, revision, 0)
                continue
        record = _read_usual(data) or _read_any(data)
        if not data:
            yield Record(b"", b"", 0, revision, 0)
        elif (
            record.mod_revision == revision and 0 < record.create_revision <= revision and record.version > 0
        ):
            yield record
        else:
            raise Damaged(f"the key at revision {revision} contradicts itself")


def parse_revision(name: bytes) -> tuple[int, bool]:
    """Parse a key of the bucket into its revision and whether it marks a deletion. Raises Damaged."""
    is_deletion = len(name) == REVISION.size + 1 and name[-1:] == TOMBSTONE
    if len(name) == REVISION.size or is_deletion:
        revision, separator, _ = REVISION.unpack_from(name)
        if separator == b"_" and revision < 2**63:
            return revision, is_deletion
    raise Damaged(f"{name!r} is no revision")


def _read_any(data: bytes) -> Record:
    kv = read(KeyValue, data)
    return Record(kv.key, kv.value, kv.create_revision, kv.mod_revision, kv.version, kv.lease)


def _read_usual(data: bytes) -> Record | None:
    """Read a KeyValue that has a short key, no lease, and its fields in order, in a third of the time."""
    if len(data) < 2 or data[0] != 0x0A or data[1] > 0x7F:
        return None
    key_end = 2 + data[1]
    if (numbers := _match_numbers(data, key_end)) is None:
        return None
    created, modified, version, value_bytes = numbers.groups(b"")
    value = data[numbers.end() :]
    if len(value) != _number(value_bytes):
        return None
    return Record(data[2:key_end], value, _number(created), _number(modified), _number(version))


@lru_cache(maxsize=4096)
def _number(encoded: bytes) -> int:
    return read_varint(encoded, 0)[0] if encoded else 0
