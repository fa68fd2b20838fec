"""Unary calls with fail-over: which failures lead to another attempt, and which must be told to the caller.

    what happened                                     a read (or idempotent call)     a write
    no connection, or the member says "no leader"     next endpoint                   next endpoint
    connection lost after sending, or timeout         next endpoint                   OutcomeUnknown
    the store answered with another error             raised                          raised
    the deadline passed before anything was sent      Unavailable                     Unavailable

So a write is never sent a second time unless the first was certainly not applied.

When a call meets silence until its deadline, later calls get more time, and each attempt of a read in proportion.
"""

from __future__ import annotations

import asyncio
import random
import ssl
from collections.abc import Awaitable, Callable, Sequence
from contextvars import ContextVar
from functools import partial
from itertools import count
from typing import Any, TypeVar

from store.client import channel_codec, codec
from store.client import types as t
from store.client.channel import SLOW_S
from store.client.channel_frames import PROTOCOL
from store.client.endpoints import ConnectFailed, Endpoint, Endpoints
from store.client.errors import OutcomeUnknown, StoreError, TooManyRequests, Unavailable
from store.client.login import Login, Token
from store.client.prefix import Renaming
from store.client.refusals import error_of
from store.component import faults
from store.component.deadlines import TIMER_RESOLUTION_S
from store.component.http_connection import ConnectionClosed, ConnectionLost, Response
from store.component.overload import stretched
from store.component.timeouts import AdaptiveTimeout

HEADERS = b"Content-Type: application/json\r\n"
# etcd then refuses at once on a member that knows no leader, instead of letting the request wait
LEADER_HEADERS = HEADERS + b"Grpc-Metadata-hasleader: true\r\n"

# header lines of the caller's own (where a trace goes on), for what it asks in this context
EXTRA_HEADERS: ContextVar[bytes] = ContextVar("extra_headers", default=b"")

MAX_IN_FLIGHT = 512  # calls of one client by HTTP; more wait for their turn
READ_ATTEMPT_S = 2.0  # a read that a member has not answered by then is asked of the next one
BACKOFF_FIRST_S = 0.01  # between rounds of all endpoints; doubles, with jitter
BACKOFF_LIMIT_S = 0.2


T = TypeVar("T")
Attempt = Callable[[Endpoint, int, float, float], Awaitable[T]]
"""One exchange with one endpoint, given how many came before it, the time and its deadline. It raises Unavailable
when nothing can have been applied."""


class Transport:
    def __init__(
        self,
        urls: Sequence[str],
        ssl_context: ssl.SSLContext | None,
        request_timeout_s: float,
        longest_timeout_s: float = 0.0,
        renaming: Renaming | None = None,
        login: Login | None = None,
    ) -> None:
        self.endpoints = Endpoints(urls, ssl_context)
        self.renaming = renaming
        self._token = Token(login) if login is not None else None
        self._timeout = AdaptiveTimeout(request_timeout_s, longest_timeout_s)
        self._slots = asyncio.Semaphore(MAX_IN_FLIGHT)

    async def call(self, path: str, body: bytes, *, idempotent: bool, needs_leader: bool = True) -> bytes:
        """POST to whichever member can answer; return the body of its answer."""
        return await self._call(partial(self._post, path, body, needs_leader), idempotent)

    def operate(self, operation: t.Operation, needs_leader: bool = True) -> Awaitable[Any]:
        """Have whichever member can answer carry it out; the response of its kind."""
        if self.renaming is not None:
            return self._operate_renamed(self.renaming, operation, needs_leader)
        return self._call(partial(self._operate, operation, needs_leader), codec.is_read_only(operation))

    async def _operate_renamed(
        self, renaming: Renaming, operation: t.Operation, needs_leader: bool
    ) -> t.Response:
        attempt = partial(self._operate, renaming.request(operation), needs_leader)
        return renaming.response(await self._call(attempt, codec.is_read_only(operation)))

    async def authorization(self, endpoint: Endpoint, timeout_s: float, is_renewed: bool = False) -> bytes:
        """Return the header line with the user's token, if there is a user. Raises StoreError."""
        if self._token is None:
            return b""
        if is_renewed:
            self._token.header = None
        patience_s = min(self.endpoints.patience_s(len(self.endpoints.all) * 2), timeout_s)
        return await self._token.get(
            lambda path, body: self._exchange(endpoint, path, body, LEADER_HEADERS, patience_s, timeout_s)
        )

    async def _call(self, attempt: Attempt[T], idempotent: bool) -> T:
        loop = asyncio.get_running_loop()
        now = began = loop.time()
        timeout = self._timeout
        timeout_s = timeout.seconds
        deadline = now + timeout_s
        read_s = READ_ATTEMPT_S * timeout_s / timeout.least_s
        may_ask_another = idempotent and len(self.endpoints.all) > 1
        failure: StoreError
        for number in count():
            endpoint = self.endpoints.pick(now)
            limit = min(deadline, now + read_s) if may_ask_another else deadline
            try:
                answer = await attempt(endpoint, number, now, limit)
            except TooManyRequests:
                raise
            except Unavailable as error:
                failure = error
            except OutcomeUnknown as error:
                failure = error
            else:
                self.endpoints.worked(endpoint, now)
                if timeout_s > timeout.least_s:
                    timeout.answered(loop.time() - began)
                return answer
            if failure.code is None and loop.time() >= limit - TIMER_RESOLUTION_S:  # silence
                # One silent member says nothing about the others, unless the whole machine is overloaded.
                timeout.expired(timeout_s if limit == deadline else stretched(timeout.least_s) / 2)
            if isinstance(failure, OutcomeUnknown) and not idempotent:
                raise failure
            self._failed(endpoint, failure)
            await self._pause(number + 1, deadline)
            if (now := loop.time()) >= deadline:
                break
        if isinstance(failure, OutcomeUnknown):  # of a read: nothing can have been applied
            raise Unavailable(failure.message, failure.code) from failure
        raise failure

    def _operate(
        self,
        operation: t.Operation,
        needs_leader: bool,
        endpoint: Endpoint,
        number: int,
        now: float,
        limit: float,
    ) -> Awaitable[t.Response]:
        # Only HTTP has headers, and hooks for faults.
        needs_http = EXTRA_HEADERS.get() or faults.now.network or self._token
        channel = None if needs_http else endpoint.channel(now)
        if channel is not None and (call := channel_codec.encode_call(operation)):
            return channel.call(call, needs_leader, now, limit)
        return self._operate_by_gateway(operation, needs_leader, endpoint, number, now, limit)

    async def _operate_by_gateway(
        self,
        operation: t.Operation,
        needs_leader: bool,
        endpoint: Endpoint,
        number: int,
        now: float,
        limit: float,
    ) -> t.Response:
        path, request, answer = codec.ROUTES[type(operation)]
        body = await self._post(
            path, codec.encode(request(operation)), needs_leader, endpoint, number, now, limit
        )
        return codec.decode(answer, body).public()

    async def _post(
        self,
        path: str,
        body: bytes,
        needs_leader: bool,
        endpoint: Endpoint,
        number: int,
        now: float,
        limit: float,
    ) -> bytes:
        """The wait for a turn is not the member's, and does not count against its time."""
        headers = (LEADER_HEADERS if needs_leader else HEADERS) + EXTRA_HEADERS.get()
        async with self._slots:
            patience_s = min(self.endpoints.patience_s(number), limit - now)
            token = await self.authorization(endpoint, limit - now)
            try:
                return await self._exchange(endpoint, path, body, headers + token, patience_s, limit - now)
            except StoreError as error:
                if self._token is not None and self._token.is_refused(token, error):
                    raise Unavailable(error.message, error.code) from error
                raise

    async def _exchange(
        self, endpoint: Endpoint, path: str, body: bytes, headers: bytes, patience_s: float, timeout_s: float
    ) -> bytes:
        loop = asyncio.get_running_loop()
        limit = loop.time() + timeout_s
        try:
            connection = await endpoint.acquire(patience_s)
        except ConnectFailed as error:
            raise Unavailable(str(error)) from error
        slow = loop.call_later(SLOW_S, self._mark_slow, endpoint)
        try:
            async with asyncio.timeout_at(limit):
                response = await connection.request("POST", path, body, headers)
        except ConnectionClosed as error:
            raise Unavailable(f"{endpoint.url}: connection closed") from error
        except ConnectionLost as error:
            raise OutcomeUnknown(f"{endpoint.url}: {error}") from error
        except TimeoutError as error:
            raise OutcomeUnknown(f"{endpoint.url}: no answer in time") from error
        finally:
            slow.cancel()
            endpoint.release(connection)
        return self._result(endpoint, response)

    def _result(self, endpoint: Endpoint, response: Response) -> bytes:
        if endpoint.duplex is None:
            endpoint.duplex = is_duplex(response)
        endpoint.offers_channel = PROTOCOL in response.headers.get(b"server", b"").split()
        # Streams that fail once begun have status 200 and an error in the body.
        if response.status == 200 and not response.body.startswith(b'{"error":'):
            return response.body
        raise error_of(response.status, response.body)

    async def ask(
        self, endpoint: Endpoint, method: str, path: str, body: bytes, timeout_s: float
    ) -> Response:
        """One exchange with exactly this endpoint, without fail-over."""
        token = (self._token and self._token.header) or b""
        try:
            connection = await endpoint.acquire(timeout_s)
            try:
                async with asyncio.timeout(timeout_s):
                    return await connection.request(method, path, body, HEADERS + token)
            finally:
                endpoint.release(connection)
        except (ConnectFailed, ConnectionClosed, ConnectionLost, TimeoutError) as error:
            raise Unavailable(f"{endpoint.url}: {str(error) or type(error).__name__}") from error

    def _failed(self, endpoint: Endpoint, failure: StoreError) -> None:
        endpoint.avoid(asyncio.get_running_loop().time())
        if failure.code is None:  # no answer at all: what is idle there is probably dead as well
            endpoint.drop_idle()

    def _mark_slow(self, endpoint: Endpoint) -> None:
        endpoint.avoid(asyncio.get_running_loop().time())

    async def _pause(self, attempt: int, deadline: float) -> None:
        """Breathe after each full round, so that a cluster without a leader is not hammered."""
        rounds, rest = divmod(attempt, len(self.endpoints.all))
        if rest:
            return
        pause_s = min(BACKOFF_LIMIT_S, BACKOFF_FIRST_S * 2 ** min(rounds, 10))
        pause_s *= 0.5 + random.random() / 2  # noqa: S311 - jitter
        left_s = deadline - asyncio.get_running_loop().time()
        await asyncio.sleep(max(0.0, min(pause_s, left_s)))

    async def close(self) -> None:
        await self.endpoints.close()


def is_duplex(response: Response) -> bool:
    """Balsa's gateway takes further messages on an open watch over HTTP/1.1; etcd's would wait for the
    body's end."""
    return response.headers.get(b"server", b"").lower().startswith(b"balsa")
