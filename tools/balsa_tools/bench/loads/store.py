"""The workloads of a store, by etcd's gRPC API; puts and ranges also by its JSON gateway."""

from __future__ import annotations

import math
import random
import secrets
from base64 import b64encode
from functools import lru_cache
from typing import Any, NamedTuple

from balsa_base.encodings.protobuf import fields
from balsa_store import certificate_login
from balsa_tools.bench import chores, etcd, key_space, objects
from balsa_tools.bench.connection import Client, Failed
from balsa_tools.bench.generator import Load
from balsa_tools.bench.grpc import GrpcClient
from balsa_tools.bench.http1 import HttpClient
from balsa_tools.bench.key_space import KeySpace
from balsa_tools.bench.loads.popularity import Popularity, ScrambledZipfian
from balsa_tools.bench.loads.watching import Watcher, Watchers
from balsa_tools.bench.multiplexing import Channel, ChannelClient
from balsa_tools.bench.plan import ROTATE, SCAN_KEYS, SCRAMBLED, SERIALIZABLE, Operation, Step
from balsa_tools.bench.rotation import RotatingClient

REVISION_BYTES = 200  # a store needs this much for a revision beside its value
LEASE_TTL_S = 60  # the leases of a killed run expire by themselves
MAX_OPEN_LEASES = 10_000  # this many are remembered; further leases that a failure leaves have to expire
_SLOW_RENEWALS_PER_S, _SLOW_RENEWAL_S = 200, 0.5
_LEASE_EXISTS = 9  # This is gRPC's FAILED_PRECONDITION.
_INVALID_TOKEN = "invalid auth token"  # noqa: S105 - it is an error message
_CREATED, _CANCELED, _CANCEL_REASON, _EVENTS = 3, 4, 6, 11  # fields of a WatchResponse
_SHARED_RESPONSES, _MAX_SHARED_RESPONSE_BYTES = 128, 64 * 1024


class StoreLoad[C: Client[Any]](Load[C]):
    logs_in_again = True
    writes = True
    needs_keys = False

    def __init__(self, space: KeySpace, step: Step) -> None:
        super().__init__()
        self._space, self._step = space, step
        self._is_serializable = step.consistency == SERIALIZABLE
        self._longest_value = secrets.token_bytes(step.max_size_bytes or step.size_bytes)
        self._sizes = random.Random(0)  # noqa: S311 - it only shapes the load
        least_bytes = step.key_bytes + step.size_bytes
        most_bytes = (step.max_key_bytes or step.key_bytes) + len(self._longest_value)
        revision_bytes = (least_bytes + most_bytes) // 2 + REVISION_BYTES
        self.write_bytes = revision_bytes * self.writes
        self.fill_bytes = revision_bytes * step.objects * self.needs_keys

    async def prepare(self) -> None:
        if self.needs_keys:
            await self._space.fill(self._step.objects, self._value, len(self._longest_value))
        await super().prepare()

    def _value(self) -> bytes:
        if not (most_bytes := self._step.max_size_bytes):
            return self._longest_value
        return self._longest_value[: self._sizes.randint(self._step.size_bytes, most_bytes)]

    def _key(self, number: int) -> bytes:
        return self._space.key(number % self._step.objects)


class GrpcLoad(StoreLoad[GrpcClient]):
    keeps_streams = False

    def __init__(self, space: KeySpace, step: Step) -> None:
        super().__init__(space, step)
        self.connections = step.connections
        self._channels: dict[tuple[int, str], Channel] = {}  # Only a rotating client's have a URL.

    async def prepare(self) -> None:
        await super().prepare()
        for channel in self._channels.values():
            self._check_streams(channel.max_streams)
        self._channels.clear()  # A channel that was used would continue with the next member.

    def _check_streams(self, max_streams: float) -> None:
        """Raise Failed if the store would reset the streams of some clients, which would look like its fault."""
        if self.connections and self._step.clients > self.connections * max_streams:
            needed = math.ceil(self._step.clients / max(max_streams, 1))
            raise Failed(
                f"the store allows {max_streams:,} concurrent requests on a connection; "
                f"use --connections {needed} or more"
            )

    def client(self, index: int) -> GrpcClient:
        server = self._space.server
        rotates = self._step.members == ROTATE
        if not self.connections and not self.keeps_streams and not rotates:
            return GrpcClient(server, index)
        index %= self.connections or self._step.clients
        if rotates:
            channels = [
                self._channels.setdefault((index, url), Channel(server, 0, url)) for url in server.urls
            ]
            return RotatingClient(channels, index, self.keeps_streams)
        return ChannelClient(
            self._channels.setdefault((index, ""), Channel(server, index)), self.keeps_streams
        )


class Put(GrpcLoad):
    async def request(self, client: GrpcClient, number: int, began_s: float) -> None:
        await client.call(etcd.PUT, etcd.put(self._key(number), self._value()))


class Range(GrpcLoad):
    writes, needs_keys = False, True

    async def request(self, client: GrpcClient, number: int, began_s: float) -> None:
        await client.call(etcd.RANGE, etcd.range_(self._key(number), serializable=self._is_serializable))


class RandomLoad(GrpcLoad):
    """A load whose requests are drawn with fixed seeds, so that runs differ only in what they measure."""

    needs_keys = True

    def __init__(self, space: KeySpace, step: Step) -> None:
        super().__init__(space, step)
        self._random = random.Random(0)  # noqa: S311 - it only shapes the load
        self._keys = (
            ScrambledZipfian(step.objects, self._random)
            if step.distribution == SCRAMBLED
            else Popularity(step.distribution, step.objects, self._random)
        )

    async def join(self) -> None:
        """Draw other requests than the other processes do. The popular keys stay the same in all of them."""
        self._random.seed(self.part.index + 1)

    async def _read(self, client: GrpcClient, index: int, end: bytes = b"") -> bytes:
        message = etcd.range_(self._space.key(index), end, serializable=self._is_serializable)
        return await client.call(etcd.RANGE, message)

    async def _write(self, client: GrpcClient, index: int) -> None:
        await client.call(etcd.PUT, etcd.put(self._space.key(index), self._value()))


class Mix(RandomLoad):
    """Reads, writes and scans."""

    def __init__(self, space: KeySpace, step: Step) -> None:
        super().__init__(space, step)
        self._reads, self._writes, scans = map(int, step.mix.split(":"))
        self._total = self._reads + self._writes + scans
        self.write_bytes = math.ceil(self.write_bytes * self._writes / self._total)

    async def request(self, client: GrpcClient, number: int, began_s: float) -> str:
        index, drawn = self._keys.draw(), self._random.randrange(self._total)
        if drawn < self._writes:
            await self._write(client, index)
            return Operation.UPDATE
        if drawn < self._writes + self._reads:
            await self._read(client, index)
            return Operation.READ
        await self._read(client, index, self._space.key(index + SCAN_KEYS))
        return Operation.SCAN


class CompareAndSwap(RandomLoad):
    """Optimistic updates. A conflict is a correct answer of the store, so it is counted, but not as an error."""

    unit = "attempts"

    async def request(self, client: GrpcClient, number: int, began_s: float) -> str:
        index = self._keys.draw()
        mod_revision = etcd.read_number(await self._read(client, index), 2, 3)
        answer = await client.call(
            etcd.TXN, etcd.compare_and_swap(self._key(index), mod_revision, self._value())
        )
        return Operation.COMMIT if etcd.read_number(answer, 2) else Operation.CONFLICT


class Txn(GrpcLoad):
    needs_keys = True

    async def request(self, client: GrpcClient, number: int, began_s: float) -> None:
        await client.call(etcd.TXN, etcd.guarded_put(self._key(number), self._value()))


class Lease(GrpcLoad):
    """A load on leases. It chooses the IDs itself, so that a lease whose grant was not answered can still be
    revoked.
    """

    unit = "leases"
    grants_leases = True

    async def request(self, client: GrpcClient, number: int, began_s: float) -> None:
        lease, open_ = self._space.first_lease + number, self._space.leases
        if len(open_) < MAX_OPEN_LEASES:
            open_.add(lease)
        await client.call(etcd.GRANT, etcd.grant(lease, LEASE_TTL_S))
        await client.call(etcd.PUT, etcd.put(self._space.key(number), self._value(), lease))
        await client.call(etcd.KEEP_ALIVE, etcd.lease_id(lease))
        await client.call(etcd.REVOKE, etcd.lease_id(lease))
        open_.discard(lease)


class Renew(GrpcLoad):
    """Renews leases in turn. Each client keeps one stream open, as etcd's clients do."""

    unit = "renewals"
    writes, keeps_streams = False, True

    async def prepare(self) -> None:
        leases = range(self._space.first_lease, self._space.first_lease + self._step.objects)
        await chores.for_each(GrpcClient, self._space.server, leases, self._grant)
        await super().prepare()

    async def _grant(self, client: GrpcClient, lease: int) -> None:
        # A lease has to last until its next turn, even if the renewals are slow.
        per_s = min(self._step.rate or math.inf, _SLOW_RENEWALS_PER_S, self._step.clients / _SLOW_RENEWAL_S)
        turn_s = self._step.objects / per_s
        self._space.leases.add(lease)
        try:
            await key_space.ask(client, etcd.GRANT, etcd.grant(lease, LEASE_TTL_S + int(turn_s)))
        except Failed as error:
            if error.code != _LEASE_EXISTS:
                raise

    async def request(self, client: GrpcClient, number: int, began_s: float) -> None:
        lease = self._space.first_lease + number % self._step.objects
        ttl_s = etcd.read_number(await client.call(etcd.KEEP_ALIVE, etcd.lease_id(lease)), 3)
        if not ttl_s:
            raise Failed("lease expired")


class Watch(GrpcLoad):
    unit = "events"
    counts_itself = True

    def __init__(self, space: KeySpace, step: Step) -> None:
        super().__init__(space, step)
        self._watchers = Watchers(self, self._follow)

    async def prepare(self) -> None:
        with GrpcClient(self._space.server) as client:
            answer = await key_space.ask(client, etcd.PUT, etcd.put(self._key(0), self._value()))
        await self._watchers.open(self._step.watchers, etcd.read_number(answer, 1, 3))

    async def join(self) -> None:
        with GrpcClient(self._space.server) as client:
            answer = await key_space.ask(client, etcd.RANGE, etcd.range_(self._key(0)))
        await self._watchers.open_part(self._step.watchers, etcd.read_number(answer, 1, 3))

    async def request(self, client: GrpcClient, number: int, began_s: float) -> None:
        stamp = objects.stamp(began_s)
        await client.call(etcd.PUT, etcd.put(self._key(number), stamp + self._value()[len(stamp) :]))
        self._watchers.written += 1

    async def settle(self) -> None:
        await self._watchers.settle()

    async def close(self) -> None:
        await self._watchers.close()

    async def _follow(self, watcher: Watcher) -> None:
        request = etcd.watch(self._space.prefix, self._space.end, watcher.position + 1)
        with GrpcClient(self._space.server, watcher.index) as client:
            watcher.index += 1  # if this member fails, try the next one
            token = client.server.token
            try:
                await client.stream(etcd.WATCH, request, lambda response: _read_events(watcher, response))
            except Failed as error:
                if _INVALID_TOKEN in str(error):  # A store says so in the reason of a cancelled watch.
                    await client.server.replace_token(token)
                raise


class _WatchResponse(NamedTuple):
    is_created: bool
    sent_s: tuple[float, ...]  # This has the time of each event's write.
    last_revision: int


def _read_events(watcher: Watcher, message: bytes) -> None:
    decode = _decode_shared_response if len(message) <= _MAX_SHARED_RESPONSE_BYTES else _decode_response
    response = decode(message)
    if response.is_created:
        watcher.is_open()
    watcher.received(response.sent_s)
    watcher.position = response.last_revision or watcher.position


def _decode_response(message: bytes) -> _WatchResponse:
    """Decode a WatchResponse. Raises Failed if it cancels the watch."""
    found = fields(message)
    if (by_number := dict(found)).get(_CANCELED):
        raise Failed("canceled", etcd.read_bytes(message, _CANCEL_REASON).decode(errors="replace"))
    events = [value for number, value in found if number == _EVENTS and isinstance(value, bytes)]
    sent_s = tuple(at_s for at_s in map(objects.stamped_s, events) if at_s is not None)
    last_revision = etcd.read_number(events[-1], 2, 3) if events else 0
    return _WatchResponse(_CREATED in by_number, sent_s, last_revision)


# The watchers of one member mostly get the same bytes, so each response is decoded only once.
_decode_shared_response = lru_cache(maxsize=_SHARED_RESPONSES)(_decode_response)


class _GatewayClient(HttpClient):
    EXTRA_HEADERS = certificate_login.LINE.decode()


class GatewayLoad(StoreLoad[HttpClient]):
    def client(self, index: int) -> HttpClient:
        return _GatewayClient(self._space.server.for_http(), index)


class JsonPut(GatewayLoad):
    async def request(self, client: HttpClient, number: int, began_s: float) -> None:
        body = b'{"key":"%b","value":"%b"}' % (b64encode(self._key(number)), b64encode(self._value()))
        await client.request("POST", "/v3/kv/put", body)


class JsonRange(GatewayLoad):
    writes, needs_keys = False, True

    async def request(self, client: HttpClient, number: int, began_s: float) -> None:
        body = b'{"key":"%b","serializable":true}' if self._is_serializable else b'{"key":"%b"}'
        await client.request("POST", "/v3/kv/range", body % b64encode(self._key(number)))
