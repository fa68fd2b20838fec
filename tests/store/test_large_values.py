"""One client of a store with values of 1 MB adds little to a member's memory, whatever it reads.

The cap is on the growth of the member's peak memory, and is far below the size of the data.
"""

import asyncio
import random
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from pathlib import Path
from types import SimpleNamespace

import grpc
import pytest

from balsa_base.encodings.protobuf import bytes_field
from balsa_store.watch.stream import MAX_OUTBOX_BYTES
from balsa_tools.store_clients import key_history

from .conftest import TlsFiles, balsa_cluster

pytestmark = pytest.mark.integration

MB = 1_000_000
COUNT = 200
ALL_KEYS = bytes_field(1, b"k") + bytes_field(2, b"l")


@pytest.fixture
async def store(tmp_path: Path, tls: TlsFiles) -> AsyncIterator[SimpleNamespace]:
    async with balsa_cluster(tmp_path, tls) as cluster, cluster.client() as client:
        (member,) = cluster.members
        for number in range(COUNT):
            await client.put(b"k%03d" % number, random.Random(number).randbytes(MB))
        process = Path(f"/proc/{member.process.pid}")
        (process / "clear_refs").write_text("5")  # This resets the peak.

        def peak_mb() -> int:
            return int((process / "status").read_text().partition("VmHWM:")[2].split()[0]) * 1024 // MB

        before_mb = peak_mb()
        port = int(member.url.rpartition(":")[2])
        yield SimpleNamespace(client=client, port=port, tls=tls, growth_mb=lambda: peak_mb() - before_mb)


def channel_to(store: SimpleNamespace) -> grpc.aio.Channel:
    files = ("ca.crt", "client.key", "client.crt")
    credentials = grpc.ssl_channel_credentials(*((store.tls.directory / name).read_bytes() for name in files))
    options = [("grpc.max_receive_message_length", -1), ("grpc.enable_http_proxy", 0)]
    return grpc.aio.secure_channel(f"127.0.0.1:{store.port}", credentials, options)


async def post(store: SimpleNamespace, stack: AsyncExitStack, path: str, body: bytes) -> None:
    """Send a request to the gateway, and read only the start of its answer."""
    reader, writer = await asyncio.open_connection("127.0.0.1", store.port, ssl=store.tls.client_context())
    stack.callback(writer.close)
    stack.callback(writer.transport.abort)
    writer.write(
        b"POST %b HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n%b" % (path.encode(), len(body), body)
    )
    await reader.readexactly(10_000)


async def test_a_watch_of_the_whole_history_and_the_last_changes(store) -> None:
    watch = store.client.watch(b"k", b"l", 1)
    seen = 0
    while seen < COUNT:
        seen += len((await anext(watch)).events)
    await watch.close()
    assert len((await key_history.read(store.client, b"k", b"l", limit=5)).changes) == 5
    assert store.growth_mb() < 60


async def test_twenty_stalled_watchers(store) -> None:
    request = b'{"create_request": {"key": "aw==", "range_end": "bA==", "start_revision": 1}}'
    async with AsyncExitStack() as stack:
        for _ in range(20):
            await post(store, stack, "/v3/watch", request)
        assert store.growth_mb() < 20 * MAX_OUTBOX_BYTES / MB


async def test_a_stalled_download(store) -> None:
    async with AsyncExitStack() as stack:
        await post(store, stack, "/v3/maintenance/snapshot", b"{}")
        assert store.growth_mb() < 60


async def test_a_streamed_range(store) -> None:
    async with channel_to(store) as channel:
        call = channel.unary_stream("/etcdserverpb.KV/RangeStream")(ALL_KEYS)
        assert sum([len(message) async for message in call]) > COUNT * MB
    assert store.growth_mb() < 60


async def test_a_range_is_held_only_once(store) -> None:
    async with channel_to(store) as channel:
        assert len(await channel.unary_unary("/etcdserverpb.KV/Range")(ALL_KEYS)) > COUNT * MB
    assert store.growth_mb() < COUNT + 60


async def test_a_burst_of_reads_on_one_connection(store) -> None:
    async with channel_to(store) as channel:
        get = channel.unary_unary("/etcdserverpb.KV/Range", response_deserializer=len)
        await get(bytes_field(1, b"k100"))
        sizes = await asyncio.gather(
            *(get(bytes_field(1, b"k100")) for _ in range(1000)), return_exceptions=True
        )
    assert sum(isinstance(size, int) for size in sizes) >= 64
    assert store.growth_mb() < 256 + 100
