"""Connections in virtual time have no sockets whose owners a member could look up, so tests say who they are."""

from msgspec.structs import replace

from balsa_store.traffic.identity import Identifier


def identify_as(monkeypatch, **fields):
    """Give these fields to the client of each new connection."""

    def search(self, transport, client):
        yield
        return replace(client, **fields)

    monkeypatch.setattr(Identifier, "search", search)
