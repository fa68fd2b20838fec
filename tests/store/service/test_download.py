"""A client that downloads a snapshot cannot keep a member from freeing its history."""

import asyncio

import pytest

from balsa_store.errors import DownloadEnded
from balsa_store.mvcc.messages import CompactionRequest, PutRequest
from balsa_store.service import download
from balsa_store.service.limits import Limits
from balsa_store.service.service import StoreService
from balsa_store.state.lease_keeper import LeaseKeeper
from balsa_store.state.machine import StoreMachine
from tests.store.api.doubles import InstantEngine

pytestmark = pytest.mark.usefixtures("virtual_time")


@pytest.fixture
async def service() -> StoreService:
    leases = LeaseKeeper(lambda: 0.0)
    machine = StoreMachine(leases)
    made = StoreService(InstantEngine(machine), machine, leases, Limits())
    for _ in range(8):
        await made.put(PutRequest(b"k", b"x" * 100_000))
    return made


@pytest.mark.parametrize(
    ("pause_s", "share_of_quota", "is_compacted", "is_ended"),
    [
        (50, 0.9, True, False),
        (61, 0.1, False, True),
        (50, 2.0, False, False),
        (1, 1.1, True, False),
        (3, 1.1, True, True),
        (1, 1.6, True, True),
    ],
)
async def test_when_a_download_is_ended(service, pause_s, share_of_quota, is_compacted, is_ended):
    store = service.machine.store
    service.limits.quota_bytes = int(store.size_bytes / share_of_quota)
    pieces = download.pieces(service)
    await anext(pieces)
    if is_compacted:
        await service.compact(CompactionRequest(store.revision))
    await asyncio.sleep(pause_s)
    assert store.is_in_use != is_ended
    if is_ended:
        with pytest.raises(DownloadEnded):
            await anext(pieces)
    else:
        async for _ in pieces:
            await asyncio.sleep(pause_s)
        assert not store.is_in_use
