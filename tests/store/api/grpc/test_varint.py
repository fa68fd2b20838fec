"""Numbers at the edges of each length, as protobuf's own code writes them."""

import random
from itertools import product, starmap

import pytest
from aetcd.rpc import rpc_pb2 as pb
from google.protobuf.wrappers_pb2 import BytesValue, Int64Value
from msgspec.structs import asdict

from balsa_base.encodings.protobuf import Malformed, number_field
from balsa_store.api.grpc import (
    requests,  # noqa: F401  (declares the field numbers)
    responses,
)
from balsa_store.mvcc.messages import PutRequest, Record
from balsa_store.protobuf import records as wire
from balsa_store.protobuf.reader import read

EDGES = [2**bits + offset for bits in (7, 14, 21) for offset in (-1, 0, 1)]


@pytest.mark.parametrize("number", [*EDGES, 12345, 1234567, 2**63 - 1, -1, -(2**14)])
def test_numbers_are_written(number):
    assert number_field(1, number) == Int64Value(value=number).SerializeToString()


@pytest.mark.parametrize("size", EDGES)
def test_lengths_are_read(size):
    message = BytesValue(value=b"k" * size).SerializeToString()
    assert read(PutRequest, message).key == b"k" * size
    for end in (1, 2, 3, -1):
        with pytest.raises(Malformed):
            read(PutRequest, message[:end])


def test_records_in_a_row_have_the_bytes_that_protobuf_gives_them(monkeypatch) -> None:
    monkeypatch.setattr(wire, "_VARINTS_KEPT", 4)
    wire.VARINTS.clear()
    revisions = (1, 127, 128, 2**14, 2**40 + 5)
    fields = product((b"k", b"k" * 200), (b"", b"v", b"v" * 128), revisions, revisions, (1, 300), (0, -5))
    records = [*starmap(Record, fields), Record(b"k", b"", 0, 200, 0)]
    random.Random(0).shuffle(records)
    assert responses.records(records) == pb.RangeResponse(kvs=map(asdict, records)).SerializeToString()
    assert len(wire.VARINTS) <= 4
