"""Follows the watches of one stream: when each begins and ends, and how far its events have been sent."""

from __future__ import annotations

from dataclasses import dataclass

from balsa_store.service.messages import WatchCreateRequest
from balsa_store.service.service import StoreService
from balsa_store.service.watch_session import WatchObserver
from balsa_store.traffic.connection import ClientConnection
from balsa_store.watch.stream import Watcher, WatchResponse, WatchStream


@dataclass(slots=True)
class ClientWatch:
    """An open watch. An interceptor sets `fault`, and `withheld_from` to the first revision that it withholds."""

    watcher: Watcher
    start_revision: int  # as the client asked for it
    fault: str = ""
    withheld_from: int = 0


class ClientWatches(WatchObserver):
    def __init__(self, connection: ClientConnection, service: StoreService) -> None:
        self.connection = connection
        self.service = service
        self.by_id: dict[int, ClientWatch] = {}
        self._fault = ""
        connection.note_user(service)

    def opened(self, stream: WatchStream) -> None:
        self.stream = stream
        self.connection.watch_streams[self] = None

    async def before_create(self, request: WatchCreateRequest) -> None:
        interceptor = self.connection.traffic.interceptor
        self._fault = "" if interceptor is None else await interceptor.before_watch(self, request)

    def created(self, request: WatchCreateRequest, watcher: Watcher) -> None:
        self.by_id[watcher.id] = ClientWatch(watcher, request.start_revision, self._fault)

    def outgoing(self, responses: list[WatchResponse]) -> list[WatchResponse]:
        if (interceptor := self.connection.traffic.interceptor) is not None:
            responses = interceptor.outgoing(self, responses)
        for response in responses:
            if response.canceled and not response.created:
                self.by_id.pop(response.watch_id, None)
        return responses

    def closing(self) -> None:
        self.connection.watch_streams.pop(self, None)
        self.by_id.clear()
