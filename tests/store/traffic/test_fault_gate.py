"""The gate that holds back a connection's bytes."""

import asyncio
from unittest.mock import Mock

import pytest

from balsa_store.client.request_record import Client
from balsa_store.traffic.connection import ClientConnection, Traffic
from balsa_store.traffic.faults import gate
from balsa_store.traffic.faults.gate import SILENT, Budget, Delays, HoldingGate


class Silenced:
    """A connection behind a gate, between a socket and a protocol that only record their calls."""

    def __init__(self, budget=None):
        self.protocol = Mock()
        self.socket = Mock(is_closing=lambda: False)
        self.delays = Delays(SILENT, SILENT)
        self.budget = budget or Budget()
        self.connection = ClientConnection(Traffic(), self.protocol, Client(""))
        self.connection.connection_made(self.socket)
        self.protocol.reset_mock()
        self.gate = HoldingGate(self.connection, lambda: self.delays, lambda: None, self.budget)
        self.connection.gate = self.gate


@pytest.fixture
async def silenced():
    return Silenced()


async def test_bytes_and_the_end_keep_their_order(silenced):
    silenced.connection.data_received(b"first")
    assert silenced.protocol.mock_calls == []
    silenced.delays = Delays()
    silenced.connection.data_received(b"second")
    silenced.connection.connection_lost(None)
    silenced.gate.release()
    assert [call.args for call in silenced.protocol.mock_calls] == [(b"first",), (b"second",), (None,)]
    assert silenced.budget.held_bytes == 0


async def test_a_reset_drops_the_bytes_but_not_the_end(silenced):
    silenced.connection.data_received(b"request")
    silenced.connection.write(b"reply")
    silenced.connection.connection_lost(None)
    gate.reset(silenced.connection)
    await asyncio.sleep(0)
    assert [call[0] for call in silenced.protocol.mock_calls] == ["connection_lost"]
    assert not silenced.connection.traffic.connections
    assert not silenced.socket.write.called
    assert silenced.budget.held_bytes == 0


async def test_a_connection_that_exceeds_the_budget_is_reset(silenced, monkeypatch):
    monkeypatch.setattr(gate, "MAX_HELD_BYTES", 2000)
    silenced.connection.write(bytes(1000))
    assert not silenced.socket.abort.called
    silenced.connection.write(bytes(1000))
    assert silenced.socket.abort.called
    assert silenced.budget.held_bytes == 0


async def test_only_a_few_closed_connections_keep_their_place_in_the_member(monkeypatch):
    monkeypatch.setattr(gate, "MAX_HELD_ENDS", 2)
    budget = Budget()
    clients = [Silenced(budget) for _ in range(4)]
    for client in clients[:3]:
        client.connection.data_received(b"request")
        client.connection.connection_lost(None)
    await asyncio.sleep(0)
    assert [client.protocol.connection_lost.called for client in clients] == [False, False, True, False]
    clients[0].delays = Delays()
    clients[0].gate.release()
    clients[3].connection.connection_lost(None)
    await asyncio.sleep(0)
    assert not clients[3].protocol.connection_lost.called


async def test_replies_to_a_client_that_has_gone_are_not_kept(silenced):
    silenced.socket.is_closing = lambda: True
    silenced.connection.write(b"reply")
    assert silenced.budget.held_bytes == 0
