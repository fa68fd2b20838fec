"""Calls of the JSON gateway that may wait for ever end when their connection is lost."""

import asyncio
import socket
from base64 import b64encode
from unittest.mock import Mock

import orjson
import pytest

from balsa_store.api.grpc.listener import ProtocolSelector
from balsa_store.api.http.server import Server
from tests.store.members import running_cluster
from tests.support.waiting import eventually

pytestmark = pytest.mark.usefixtures("in_process")

NAME = b64encode(b"name").decode()


@pytest.fixture
async def cluster(in_process, tmp_path, tls):
    async with running_cluster(tmp_path, tls) as made:
        yield made


async def begin(cluster, path, message, is_whole=True):
    """Send a request, and return its connection once the member has had time to serve it."""
    context = cluster.tls.client_context()
    reader, writer = await asyncio.open_connection("127.0.0.1", cluster.members[0].port, ssl=context)
    body = orjson.dumps(message) + b"\n"
    writer.write(f"POST /v3/{path} HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n".encode())
    writer.write(b"%x\r\n%b\r\n" % (len(body), body) + (b"0\r\n\r\n" if is_whole else b""))
    await asyncio.sleep(1)
    return reader, writer


@pytest.mark.parametrize("path", ["lock/lock", "election/campaign"])
async def test_a_contender_leaves_the_queue(cluster, path):
    async with cluster.client() as client:
        await client.put(b"name/holder", b"")
        _, writer = await begin(cluster, path, {"name": NAME})
        assert (await client.range(b"name/", b"name0")).count == 2
        writer.close()
        await asyncio.sleep(1)
        assert (await client.range(b"name/", b"name0")).count == 1


@pytest.mark.parametrize(
    ("path", "message", "field"),
    [("lease/keepalive", {"ID": "7"}, "ID"), ("election/observe", {"name": NAME}, "kv")],
)
async def test_a_stream_leaves_no_task_behind(cluster, path, message, field):
    async with cluster.client() as client:
        await client.put(b"name/leader", b"")
        tasks = asyncio.all_tasks()
        reader, writer = await begin(cluster, path, message, is_whole=False)
        await reader.readuntil(b"\r\n\r\n")
        await reader.readline()  # the chunk's size
        assert field in orjson.loads(await reader.readline())["result"]
        writer.close()
        await asyncio.sleep(1)
        assert asyncio.all_tasks() <= tasks


async def test_a_watch_with_a_request_behind_it_leaves_no_task_behind(cluster):
    tasks = asyncio.all_tasks()
    _, writer = await begin(cluster, "watch", {"create_request": {"key": NAME}})
    writer.write(b"POST /v3/watch HTTP/1.1\r\nContent-Length: 2\r\n\r\n{}")
    await asyncio.sleep(1)
    writer.close()
    await eventually(lambda: asyncio.all_tasks() <= tasks)


async def test_the_kernel_probes_a_silent_client():
    with socket.socket() as accepted:
        transport = Mock(get_extra_info={"socket": accepted}.get)
        ProtocolSelector(Server(Mock(), max_connections=1), Mock()).connection_made(transport)
        assert accepted.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)


@pytest.mark.parametrize("header", [b"", b"Connection: keep-alive\r\n"])
async def test_a_stream_to_an_http_10_client_ends_with_the_connection(cluster, header):
    context = cluster.tls.client_context()
    reader, writer = await asyncio.open_connection("127.0.0.1", cluster.members[0].port, ssl=context)
    writer.write(b'POST /v3/lease/keepalive HTTP/1.0\r\n%bContent-Length: 8\r\n\r\n{"ID":7}' % header)
    head, _, body = (await asyncio.wait_for(reader.read(), 5)).partition(b"\r\n\r\n")
    writer.close()
    assert b"Transfer-Encoding" not in head
    assert orjson.loads(body)["result"]["ID"] == "7"


async def test_a_body_may_arrive_after_its_streamed_answer(cluster):
    reader, writer = await begin(cluster, "maintenance/snapshot", {}, is_whole=False)
    await reader.readuntil(b"\r\n\r\n")
    while size := int(await reader.readline(), 16):
        await reader.readexactly(size + 2)
    await reader.readline()
    writer.write(b"0\r\n\r\nGET /version HTTP/1.1\r\n\r\n")
    status_line = await reader.readline()
    writer.close()
    assert status_line == b"HTTP/1.1 200 OK\r\n"


async def test_a_body_that_never_ends_does_not_keep_an_answered_connection(cluster):
    reader, writer = await begin(cluster, "maintenance/snapshot", {}, is_whole=False)
    answer = await asyncio.wait_for(reader.read(), 5)
    writer.close()
    assert answer.endswith(b"\r\n0\r\n\r\n")
