"""The store's bounds are those that docs/limits.md promises, and each leaves room for what the next lets pass."""

from __future__ import annotations

from itertools import pairwise

import pytest

from store.api import channel, http1_parser, json_gateway, json_streams, service, sessions, watch_session
from store.api.grpc import call, connection, header_block, sender, server
from store.auth import tokens
from store.client import channel_frames, fence, transport
from store.component import http2_frames, http_connection
from store.lease.table import MAX_LEASES
from store.mvcc import snapshot as key_snapshot
from store.mvcc.txn import MAX_TXN_OPS
from store.raft import codec, config, record, snapshot
from store.watch import hub, stream
from tests.store.limits_page import figures

RAFT = config.Limits()
PROMISED = {
    "all data, which are kept in memory": [service.QUOTA_BYTES],
    "one request": [service.MAX_REQUEST_BYTES],
    "operations in one transaction": [MAX_TXN_OPS],
    "writes that wait at a member": [RAFT.in_flight, RAFT.in_flight_bytes],
    "a request as JSON": [
        http1_parser.MAX_HEAD_BYTES,
        http1_parser.MAX_BODY_BYTES,
        json_gateway.MAX_IN_FLIGHT,
    ],
    "messages of a JSON stream": [json_streams.MAX_MESSAGE_BYTES, json_streams.MAX_MESSAGES_WAITING],
    "metadata of a gRPC call": [header_block.MAX_BLOCK_BYTES, header_block.MAX_LIST_BYTES],
    "a gRPC connection": [connection.MAX_STREAMS, server.QUEUE_BYTES, server.BUFFER_BYTES],
    "watch streams of a member": [watch_session.MAX_WATCH_STREAMS, hub.MAX_WATCHERS_PER_STREAM],
    "events that wait for the client of a watch stream": [stream.MAX_OUTBOX_EVENTS, stream.MAX_OUTBOX_BYTES],
    "leases |": [MAX_LEASES],
    "tokens of logged-in clients": [tokens.MAX_TOKENS, tokens.TOKEN_TTL_S],
    "sessions of [named writes]": [sessions.MAX_SESSIONS, sessions.MAX_RESULT_BYTES],
    "history that is searched for a lost write": [fence._MAX_HISTORY_REVISIONS],
    "an answer that the API server reads from the store": [
        http_connection.MAX_RESPONSE_BYTES,
        http_connection.MAX_STREAM_LINE_BYTES,
    ],
}


@pytest.mark.parametrize("what", PROMISED)
def test_the_page_of_limits_is_true(what: str) -> None:
    assert figures(what) == PROMISED[what]


REQUEST = service.MAX_REQUEST_BYTES
NESTED = {
    "a request by gRPC": [
        REQUEST,
        call.MAX_MESSAGE_BYTES,
        connection.STREAM_WINDOW_BYTES,
        connection.CONNECTION_WINDOW_BYTES,
        server.BUFFER_BYTES,
    ],
    "an answer by gRPC": [
        http2_frames.MAX_FRAME_BYTES,
        call.SEND_QUEUE_BYTES,
        sender.TURN_BYTES,
        watch_session.FRAGMENT_BYTES,
        server.QUEUE_BYTES,
    ],
    "a request in base64": [REQUEST * 4 // 3, http1_parser.MAX_BODY_BYTES],
    "a call on a channel": [channel_frames.MAX_CALL_BYTES, REQUEST],
    "calls of one client": [transport.MAX_IN_FLIGHT, channel.MAX_IN_FLIGHT, RAFT.in_flight],
    "a command on its way to the log": [
        REQUEST,
        RAFT.request_bytes,
        RAFT.request_bytes + RAFT.batch_bytes,
        RAFT.window_bytes,
        codec.MAX_FRAME_BYTES,
        record.MAX_PAYLOAD_BYTES,
    ],
    "entries on their way to a follower": [RAFT.append_bytes, RAFT.window_bytes, RAFT.outbox_bytes],
    "a chunk of a snapshot": [key_snapshot.CHUNK_BYTES, REQUEST, snapshot.MAX_FRAME_BYTES],
    "a stream that is read": [
        http_connection.STREAM_LOW_WATER_BYTES,
        http_connection.STREAM_HIGH_WATER_BYTES,
        stream.MAX_OUTBOX_BYTES,
        http_connection.MAX_STREAM_LINE_BYTES,
    ],
}


@pytest.mark.parametrize("way", NESTED)
def test_what_one_layer_lets_pass_fits_into_the_next(way: str) -> None:
    assert [(inner, outer) for inner, outer in pairwise(NESTED[way]) if inner >= outer] == []
    assert {type(each) for each in NESTED[way]} == {int}, "bounds are used to cut bytes"
