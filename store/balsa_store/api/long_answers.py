"""Encodes responses with many keys in slices, with the same result as if they were encoded at once.

The result is a list of pieces, since even to copy a whole answer may take long.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TypeGuard

from msgspec.structs import astuple

from balsa_base.encodings.protobuf import BYTES, number_field, varint
from balsa_store.api.gateway import encode as json_encode
from balsa_store.api.grpc import responses
from balsa_store.client import channel_codec
from balsa_store.client import types as t
from balsa_store.mvcc.messages import DeleteRangeResponse, PutResponse, RangeResponse, Record, TxnResponse
from balsa_store.mvcc.slices import Steps
from balsa_store.service.methods import YIELD_RECORDS

_Answer = RangeResponse | PutResponse | DeleteRangeResponse | TxnResponse
_EMPTY_ARRAY, _LONG_ARRAY = b"\x90", b"\xdd"  # MessagePack's type bytes


def is_long(response: object) -> TypeGuard[_Answer]:
    return type(response) is not PutResponse and _count(response) > YIELD_RECORDS


def _count(response: object) -> int:
    if type(response) is RangeResponse:
        return len(response.kvs)
    if type(response) is DeleteRangeResponse:
        return len(response.prev_kvs)
    count = 0
    if type(response) is TxnResponse:
        for each in response.responses:
            if type(each) is not PutResponse:
                count += _count(each)
    return count


def _pieces(encode: Callable[[Sequence[Record]], bytes], records: Sequence[Record]) -> Steps[list[bytes]]:
    pieces = []
    for start in range(0, len(records), YIELD_RECORDS):
        pieces.append(encode(records[start : start + YIELD_RECORDS]))
        yield
    return pieces


# -- gRPC --


def as_protobuf(header: bytes, response: _Answer) -> Steps[list[bytes]]:
    match response:
        case RangeResponse():
            kvs = yield from _pieces(responses.records, response.kvs)
            return [header, *kvs, responses.range_message(b"", b"", response)]
        case DeleteRangeResponse():
            previous = yield from _pieces(responses.previous_records, response.prev_kvs)
            return [header, number_field(2, response.deleted), *previous]
        case TxnResponse():
            pieces = [header, number_field(2, response.succeeded)]
            for each in response.responses:
                inner = yield from as_protobuf(responses.inner_header(each), each)
                pieces += _field(3, _field(responses.OPERATIONS[type(each)], inner))
            return pieces
        case PutResponse():
            return [responses.kv(header, response)]


def _field(number: int, pieces: list[bytes]) -> list[bytes]:
    return [varint(number << 3 | BYTES) + varint(sum(map(len, pieces))), *pieces]


# -- JSON --


def as_json(header: bytes, response: _Answer) -> Steps[list[bytes]]:
    """Encode a long range, delete or transaction response as pieces of JSON, yielding between slices of its list.
    The pieces add up to the usual encoding.
    """
    start = b'{"header":' + header
    if isinstance(response, RangeResponse) and response.kvs:
        end = json_encode.range_json(header, b"", response)[len(start) :]
        return [start, b',"kvs":', *(yield from _json_list(response.kvs)), end]
    if isinstance(response, DeleteRangeResponse) and response.prev_kvs:
        start = json_encode.encode_kv(header, DeleteRangeResponse(response.revision, response.deleted))[:-1]
        return [start, b',"prev_kvs":', *(yield from _json_list(response.prev_kvs)), b"}"]
    if isinstance(response, TxnResponse) and response.responses:
        start = json_encode.encode_kv(header, TxnResponse(response.revision, response.succeeded, []))[:-1]
        pieces = [start, b',"responses":[']
        for each in response.responses:
            inner = yield from as_json(json_encode.inner_header(each), each)
            pieces += [b'{"%b":' % json_encode.OPERATION_NAMES[type(each)], *inner, b"},"]
        return [*pieces[:-1], b"}]}"]
    return [json_encode.encode_kv(header, response)]


def _json_list(records: Sequence[Record]) -> Steps[list[bytes]]:
    pieces = yield from _pieces(lambda part: b"," + b",".join(map(json_encode.encode_record, part)), records)
    return [b"[" + pieces[0][1:], *pieces[1:], b"]"]


# -- the channel --


def as_msgpack(response: _Answer, is_nested: bool = False) -> Steps[list[bytes]]:
    """Encode a response as pieces of MessagePack, yielding between slices of its list. The result matches that of
    `channel_codec.result`.
    """
    match response:
        case RangeResponse():
            kvs = yield from _pieces(_key_values, response.kvs)
            found = t.RangeResponse(response.revision, [], response.more, response.count)
            return _with_list(found, "kvs", len(response.kvs), kvs)
        case DeleteRangeResponse():
            previous = yield from _pieces(_key_values, response.prev_kvs)
            deleted = t.DeleteRangeResponse(response.revision, response.deleted)
            return _with_list(deleted, "prev_kvs", len(response.prev_kvs), previous)
        case TxnResponse():
            results = []
            for each in response.responses:
                results += yield from as_msgpack(each, is_nested=True)
            txn = t.TxnResponse(0 if is_nested else response.revision, response.succeeded, [])
            return _with_list(txn, "responses", len(response.responses), results)
        case PutResponse():
            return [channel_codec.encode(channel_codec.result(response))]


def _key_values(records: Sequence[Record]) -> bytes:
    return b"".join([channel_codec.encode(t.KeyValue(*astuple(each))) for each in records])


def _with_list(answer: t.Response, field: str, count: int, items: list[bytes]) -> list[bytes]:
    """Encode a response as MessagePack pieces, with `count` encoded items in place of its empty list `field`."""
    name = channel_codec.encode(field)
    before, _, after = channel_codec.encode(answer).partition(name + _EMPTY_ARRAY)
    return [before + name + _LONG_ARRAY + count.to_bytes(4, "big"), *items, after]
