"""Responses as protobuf: (header, response) → message. Field numbers are etcd's.

Keys, events and headers are on the hot path, so they are put together with few calls.
"""

from collections.abc import Sequence
from functools import lru_cache
from itertools import chain

from balsa_base.encodings.protobuf import (
    BYTES,
    bytes_field,
    delimited,
    message_field,
    number_field,
    text_field,
    varint,
)
from balsa_store.api.long_answers import Answer, in_pieces
from balsa_store.mvcc.messages import (
    CompactionResponse,
    DeleteRangeResponse,
    Event,
    PutResponse,
    RangeResponse,
    Record,
    TxnResponse,
)
from balsa_store.mvcc.slices import Steps
from balsa_store.protobuf import ALARMS
from balsa_store.protobuf.records import VARINTS, key_values, record
from balsa_store.raft.interface import Member
from balsa_store.service.messages import (
    AlarmResponse,
    DowngradeResponse,
    HashResponse,
    Header,
    LeasesResponse,
    LeaseTimeToLiveResponse,
    MembersResponse,
    StatusResponse,
)
from balsa_store.state.machine import LeaseResult
from balsa_store.watch.stream import WatchResponse

MEMBERS_KEPT = 16  # cached member identities; a process has one, and may have had others before


def header_field(header: Header) -> bytes:
    """Encode etcd's ResponseHeader as protobuf field 1, which it is in every response."""
    before, after = _around_revision(header.cluster_id, header.member_id, header.raft_term)
    body = before + b"\x18" + varint(header.revision) + after if header.revision else before + after
    return b"\x0a" + varint(len(body)) + body


@lru_cache(MEMBERS_KEPT)
def _around_revision(cluster_id: int, member_id: int, term: int) -> tuple[bytes, bytes]:
    return number_field(1, cluster_id) + number_field(2, member_id), number_field(4, term)


def records(records: Sequence[Record]) -> bytes:
    """Encode records as the repeated field 2 of a range's response."""
    return _repeated(b"\x12", key_values(records))


def _repeated(tag: bytes, messages: list[bytes]) -> bytes:
    if len(messages) == 1:
        return delimited(tag, messages[0])
    pieces = [tag] * (3 * len(messages))
    pieces[1::3] = map(VARINTS.__getitem__, map(len, messages))
    pieces[2::3] = messages
    return b"".join(pieces)


def previous_records(records: Sequence[Record]) -> bytes:
    """Encode records as the repeated field 3 of a deletion's response."""
    return _repeated(b"\x1a", key_values(records))


# -- keys and values --

KvResponse = RangeResponse | PutResponse | DeleteRangeResponse | TxnResponse | CompactionResponse


def kv(header: bytes, response: KvResponse) -> bytes:
    if isinstance(response, PutResponse):
        return header + (message_field(2, record(response.prev_kv)) if response.prev_kv else b"")
    if isinstance(response, RangeResponse):  # `match` is slow
        return range_message(header, records(response.kvs), response)
    match response:
        case DeleteRangeResponse():
            return header + number_field(2, response.deleted) + previous_records(response.prev_kvs)
        case TxnResponse():
            return _txn(header, response)
        case CompactionResponse():
            return header


def range_message(header: bytes, kvs: bytes, response: RangeResponse) -> bytes:
    """Encode a RangeResponse as protobuf, from its header and its key-values, both encoded already."""
    count = b" " + VARINTS[response.count] if response.count else b""
    return b"".join((header, kvs, b"\x18\x01" if response.more else b"", count))


OPERATIONS: dict[type, int] = {RangeResponse: 1, PutResponse: 2, DeleteRangeResponse: 3, TxnResponse: 4}


def _txn(header: bytes, response: TxnResponse) -> bytes:
    parts = [header, number_field(2, response.succeeded)]
    ranges = [nested.kvs for nested in response.responses if type(nested) is RangeResponse]
    varints = VARINTS
    # One call for the records of all ranges is much faster.
    encoded = [b"\x12" + varints[len(kv)] + kv for kv in key_values(chain.from_iterable(ranges))]
    end = 0
    last = None
    part = b""
    for nested in response.responses:
        if type(nested) is RangeResponse:
            start = end
            end += len(nested.kvs)
            message = range_message(_revision_header(nested.revision), b"".join(encoded[start:end]), nested)
            size = varints[len(message)]
            parts += b"\x1a", varints[1 + len(size) + len(message)], b"\x0a", size, message
            continue
        if nested != last:  # the responses of plain puts are all equal
            last = nested
            part = message_field(3, message_field(OPERATIONS[type(nested)], kv(inner_header(nested), nested)))
        parts.append(part)
    return b"".join(parts)


def inner_header(response: KvResponse) -> bytes:
    """Encode the protobuf header of a response inside a transaction: only the revision, or nothing for a
    nested transaction, as in etcd."""
    return message_field(1, b"") if isinstance(response, TxnResponse) else _revision_header(response.revision)


@lru_cache(1)
def _revision_header(revision: int) -> bytes:
    return message_field(1, b"\x18" + varint(revision))


def long_kv(header: bytes, response: Answer) -> Steps[list[bytes]]:
    """Encode a response as `kv` does, but in pieces, and yield between them."""
    match response:
        case RangeResponse():
            kvs = yield from in_pieces(records, response.kvs)
            return [header, *kvs, range_message(b"", b"", response)]
        case DeleteRangeResponse():
            previous = yield from in_pieces(previous_records, response.prev_kvs)
            return [header, number_field(2, response.deleted), *previous]
        case TxnResponse():
            pieces = [header, number_field(2, response.succeeded)]
            for nested in response.responses:
                inner = yield from long_kv(inner_header(nested), nested)
                pieces += _field(3, _field(OPERATIONS[type(nested)], inner))
            return pieces
        case PutResponse():
            return [kv(header, response)]


def _field(number: int, pieces: list[bytes]) -> list[bytes]:
    return [varint(number << 3 | BYTES) + varint(sum(map(len, pieces))), *pieces]


# -- watches --


def events(events: list[Event], prev_kv: bool) -> list[bytes]:
    """Encode each event as field 11 of a watch's response."""
    encoded = []
    varints = VARINTS
    for event, changed in zip(events, key_values([event.record for event in events]), strict=True):
        head = (b"\x12" if event.record.version else b"\x08\x01\x12") + varints[len(changed)]
        rest = changed + message_field(3, record(event.prev.plain())) if prev_kv and event.prev else changed
        encoded.append(b"".join((b"Z", varints[len(head) + len(rest)], head, rest)))
    return encoded


def watch_start(header: bytes, response: WatchResponse) -> bytes:
    """Encode the fields of a WatchResponse other than its events as protobuf."""
    if response.batch is not None:  # a response with events has no other fields
        return header + number_field(2, response.watch_id)
    return (
        header
        + number_field(2, response.watch_id)
        + number_field(3, response.created)
        + number_field(4, response.canceled)
        + number_field(5, response.compact_revision)
        + text_field(6, response.cancel_reason)
    )


FRAGMENT = number_field(7, 1)


# -- leases --


def empty(header: bytes, response: object) -> bytes:
    return header


def lease(header: bytes, response: LeaseResult) -> bytes:
    return header + number_field(2, response.id) + number_field(3, response.ttl_s)


def time_to_live(header: bytes, response: LeaseTimeToLiveResponse) -> bytes:
    return (
        header
        + number_field(2, response.id)
        + number_field(3, response.ttl_s)
        + number_field(4, response.granted_ttl_s)
        + b"".join([message_field(5, key) for key in response.keys])
    )


def leases(header: bytes, response: LeasesResponse) -> bytes:
    return header + b"".join([message_field(2, number_field(1, id)) for id in response.ids])


# -- membership and maintenance --


def _member(member: Member) -> bytes:
    return (
        number_field(1, member.id)
        + text_field(2, member.name)
        + b"".join([text_field(3, url) for url in member.peer_urls])
        + b"".join([text_field(4, url) for url in member.client_urls])
        + number_field(5, member.is_learner)
    )


def members(header: bytes, response: MembersResponse) -> bytes:
    """Encode the response of MemberList, MemberRemove, MemberUpdate or MemberPromote."""
    return header + b"".join([message_field(2, _member(member)) for member in response.members])


def member_added(header: bytes, response: MembersResponse) -> bytes:
    assert response.member is not None
    added = message_field(2, _member(response.member))
    return header + added + b"".join([message_field(3, _member(member)) for member in response.members])


def alarms(header: bytes, response: AlarmResponse) -> bytes:
    return header + b"".join(
        [
            message_field(2, number_field(1, alarm.member_id) + number_field(2, ALARMS[alarm.alarm]))
            for alarm in response.alarms
        ]
    )


def hash_kv(header: bytes, response: HashResponse) -> bytes:
    return (
        header
        + number_field(2, response.hash)
        + number_field(3, response.compact_revision)
        + number_field(4, response.hash_revision)
    )


def hash_all(header: bytes, response: HashResponse) -> bytes:
    return header + number_field(2, response.hash)


def status(header: bytes, response: StatusResponse) -> bytes:
    return (
        header
        + text_field(2, response.version)
        + number_field(3, response.db_size_bytes)
        + number_field(4, response.leader)
        + number_field(5, response.raft_index)
        + number_field(6, response.raft_term)
        + number_field(7, response.raft_applied_index)
        + b"".join([text_field(8, error) for error in response.errors])
        + number_field(9, response.db_size_bytes)
        + number_field(10, response.is_learner)
        + text_field(11, response.version)
        + number_field(12, response.quota_bytes)
        + (message_field(13, _downgrade_info(response)) if response.downgrade_target else b"")
    )


def _downgrade_info(status: StatusResponse) -> bytes:
    return number_field(1, 1) + text_field(2, status.downgrade_target)


def downgrade(header: bytes, response: DowngradeResponse) -> bytes:
    return header + text_field(2, response.version)


def snapshot_blob(header: bytes, remaining_bytes: int, blob: bytes, version: str) -> bytes:
    return header + number_field(2, remaining_bytes) + bytes_field(3, blob) + text_field(4, version)
