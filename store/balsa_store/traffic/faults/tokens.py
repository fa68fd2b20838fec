"""The fault `expire-token`."""

import asyncio

from balsa_base.program.client_faults import EXPIRE_TOKEN, RESET, ClientFault, Journal
from balsa_store.service.messages import WatchCreateRequest
from balsa_store.service.service import StoreService
from balsa_store.traffic.connection import ClientConnection, Exchange, Traffic
from balsa_store.traffic.faults import gate
from balsa_store.traffic.faults.armed import ArmedFault
from balsa_store.traffic.watches import ClientWatches


class ExpireToken(ArmedFault, kind=EXPIRE_TOKEN):
    """The member forgets the tokens that a client got before the fault. By default it also resets the client's
    connections, as a restart does. With `connection=open`, the tokens only expire.

    A member does not know who owns a token, so it forgets each one when the client presents it.
    """

    def __init__(self, fault: ClientFault, journal: Journal, service: StoreService, traffic: Traffic) -> None:
        super().__init__(fault, journal, service, traffic)
        self._since_s = asyncio.get_running_loop().time()
        for connection in self.connections():
            self._expire(connection, connection.service)
            for watches in connection.watch_streams:
                self._expire(connection, watches.service)
            if fault.connection == RESET:
                connection.fault = self.kind
                gate.reset(connection)

    async def before_request(self, exchange: Exchange) -> None:
        if self._expire(exchange.connection, exchange.service):
            exchange.fault = self.kind

    async def before_watch(self, watches: ClientWatches, request: WatchCreateRequest) -> bool:
        return self._expire(watches.connection, watches.service)

    def tick(self) -> None:
        """Cover the streams of renewals, which pass through no hook."""
        for connection in self.connections():
            self._expire(connection, connection.service)

    def _expire(self, connection: ClientConnection, service: StoreService | None) -> bool:
        token = service.token if service else None
        if token is None or not token.keeper.expire(token.text, issued_until=self._since_s):
            return False
        self.note_effect(f"the token of {connection.client} became invalid")
        return True
