"""A snapshot whose checksums are right and whose records cannot be: refused, and said why."""

import msgspec
import pytest
from msgspec.structs import replace

from balsa_store.lease.table import LeaseTable
from balsa_store.mvcc.columns import Columns
from balsa_store.mvcc.loader import loading
from balsa_store.mvcc.messages import Record
from balsa_store.mvcc.slices import finished
from balsa_store.mvcc.snapshot import Base, Chunk, Damaged, End, Header, Layout, Log, Mixed

HEADER = Header(1, 5, 3, 0, 4)
OLD = Record(b"k", b"v", 1, 2, 1)
NEW = Record(b"k", b"v", 2, 4, 2)
OTHER = Record(b"other", bytes(100), 1, 1, 1)
COLUMNS = Columns.from_records([OTHER])

CASES: dict[str, tuple[list[Chunk], str]] = {
    "a key twice in the base": ([HEADER, Base([OLD]), Base([OLD]), End(2, 0)], "holds a key twice"),
    "a key twice at a revision": ([HEADER, Log([NEW, NEW]), End(2, 0)], "contradicts itself at revision 4"),
    "a number of no 64 bits": (
        [HEADER, Log([Record(b"k", b"", 2, 4, 2**63)]), End(1, 0)],
        "impossible numbers",
    ),
    "a change of the future": ([HEADER, Log([Record(b"k", b"", 6, 6, 1)]), End(1, 0)], "beyond its own"),
    "the deletion of nothing": ([HEADER, Log([Record(b"k", b"", 0, 4, 0)]), End(1, 0)], "never was"),
    "a later format": ([Header(3, 5, 3, 0, 4), End(0, 0)], "has format 3"),
    "another hash": ([HEADER, Log([NEW]), End(1, 0)], "hash does not match"),
    "a change before the first revision": (
        [HEADER, Log([Record(b"k", b"", 0, 0, 1)]), End(1, 0)],
        "revision 0",
    ),
    "no header": ([Log([NEW]), End(1, 0)], "does not begin with its header"),
    "a lost chunk": ([HEADER, Base([OLD]), End(2, 0)], "not complete"),
    "a header in place of the end": ([HEADER, HEADER], "not complete"),
    "no end": ([HEADER, Log([NEW])], "ends too early"),
    "a base behind the log": ([HEADER, Log([NEW]), Base([OTHER]), End(2, 0)], "behind its changes"),
    "bounds out of order": ([HEADER, Layout(0, [b"b", b"a"]), End(0, 0)], "not in order"),
    "a bound twice": ([HEADER, Layout(0, [b"a", b"a"]), End(0, 0)], "not in order"),
    "too few hashes": ([HEADER, Mixed([NEW], [], b"\0", []), End(1, 0)], "a hash for each change"),
    "another last hash": ([HEADER, Mixed([NEW], [], b"\0", [7]), End(1, 0)], "hash does not match"),
    **{
        f"the order {order}": ([HEADER, Mixed([OLD], [COLUMNS], order, None), End(2, 0)], "order of a chunk")
        for order in (b"\0", b"\0\0", b"\1\1", b"\0\1\2")
    },
    **{
        name: ([HEADER, Mixed([], [replace(COLUMNS, **fields)], b"\1", None), End(1, 0)], "do not fit")
        for name, fields in {
            "empty columns": {"keys": [], "versions": [], "rows": b""},
            "too many versions": {"versions": [1, 1]},
            "a deletion in columns": {"versions": [0]},
            "too many rows": {"rows": COLUMNS.rows * 2},
            "values that are cut off": {"values": COLUMNS.values[1:]},
        }.items()
    },
}


@pytest.mark.parametrize(("chunks", "why"), CASES.values(), ids=CASES)
def test_refused(chunks: list[Chunk], why: str) -> None:
    with pytest.raises(Damaged, match=why):
        finished(loading(map(msgspec.msgpack.encode, chunks), LeaseTable()))


def test_an_empty_base_behind_the_log_contradicts_nothing() -> None:
    chunks = [HEADER, Mixed([NEW], [], b"\0", [7]), Base([]), End(1, 7)]
    assert finished(loading(map(msgspec.msgpack.encode, chunks), LeaseTable())).index.current(b"k") == NEW
