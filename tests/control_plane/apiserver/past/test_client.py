"""The client of a past state writes nothing, even if a change gets as far as the storage."""

import pytest

from balsa_control_plane.apiserver.past.client import PastClient
from balsa_store.client.errors import InvalidArgument
from balsa_store.client.types import Op


async def test_it_refuses_transactions_and_leases():
    async with PastClient(state=None) as client:
        for call in (client.txn(success=[Op.put(b"k", b"v")]), client.lease_grant(60)):
            with pytest.raises(InvalidArgument, match="the past cannot be changed"):
                await call
