"""The workloads of a store, by etcd's gRPC API; puts and ranges also by its JSON gateway."""

from __future__ import annotations

import math
import random
import secrets
from base64 import b64encode
from itertools import accumulate
from typing import Any, TypeVar

from cluster.bench import etcd, key_space, objects
from cluster.bench.connection import Client, Failed
from cluster.bench.generator import Load
from cluster.bench.grpc import GrpcClient
from cluster.bench.http1 import HttpClient
from cluster.bench.key_space import KeySpace
from cluster.bench.loads.watching import Watcher, Watchers
from cluster.bench.plan import SCAN_KEYS, SERIALIZABLE, ZIPFIAN, Step
from component_base.encodings.protobuf import fields

REVISION_BYTES = 200  # a store needs this much for a revision beside its value
LEASE_TTL_S = 60  # the leases of a killed run expire by themselves
MAX_OPEN_LEASES = 10_000  # this many are remembered; further leases that a failure leaves have to expire
_ZIPF_EXPONENT = 0.99  # as in YCSB
_CREATED, _CANCELED, _CANCEL_REASON, _EVENTS = 3, 4, 6, 11  # fields of a WatchResponse

C = TypeVar("C", bound=Client[Any])


class StoreLoad(Load[C]):
    writes = True
    needs_keys = False

    def __init__(self, space: KeySpace, step: Step) -> None:
        super().__init__()
        self._space, self._step = space, step
        self._is_serializable = step.consistency == SERIALIZABLE
        self._value = secrets.token_bytes(step.size_bytes)
        self.write_bytes = (step.size_bytes + REVISION_BYTES) * self.writes
        self.fill_bytes = (step.size_bytes + REVISION_BYTES) * step.objects * self.needs_keys

    async def prepare(self) -> None:
        if self.needs_keys:
            await self._space.fill(self._step.objects, self._value)
        await super().prepare()

    def _key(self, number: int) -> bytes:
        return self._space.key(number % self._step.objects)


class GrpcLoad(StoreLoad[GrpcClient]):
    def client(self, index: int) -> GrpcClient:
        return GrpcClient(self._space.server, index)


class Put(GrpcLoad):
    async def request(self, client: GrpcClient, number: int, began_s: float) -> None:
        await client.call(etcd.PUT, etcd.put(self._key(number), self._value))


class Range(GrpcLoad):
    writes, needs_keys = False, True

    async def request(self, client: GrpcClient, number: int, began_s: float) -> None:
        await client.call(etcd.RANGE, etcd.range_(self._key(number), serializable=self._is_serializable))


class Mix(GrpcLoad):
    """Reads, writes and scans. They are drawn with a fixed seed, so that runs differ only in what they measure."""

    needs_keys = True

    def __init__(self, space: KeySpace, step: Step) -> None:
        super().__init__(space, step)
        self._reads, self._writes, scans = map(int, step.mix.split(":"))
        self._total = self._reads + self._writes + scans
        self.write_bytes = math.ceil(self.write_bytes * self._writes / self._total)
        self._random = random.Random(0)  # noqa: S311 - it only shapes the load
        self._by_popularity = self._random.sample(range(step.objects), step.objects)
        exponent = _ZIPF_EXPONENT if step.distribution == ZIPFIAN else 0.0
        self._weights = list(accumulate(rank**-exponent for rank in range(1, step.objects + 1)))

    async def join(self) -> None:
        self._random.seed(self.part.index + 1)

    async def request(self, client: GrpcClient, number: int, began_s: float) -> None:
        (index,) = self._random.choices(self._by_popularity, cum_weights=self._weights)
        if (drawn := self._random.randrange(self._total)) < self._writes:
            await client.call(etcd.PUT, etcd.put(self._key(index), self._value))
        else:
            end = b"" if drawn < self._writes + self._reads else self._space.key(index + SCAN_KEYS)
            await client.call(
                etcd.RANGE, etcd.range_(self._key(index), end, serializable=self._is_serializable)
            )


class Txn(GrpcLoad):
    needs_keys = True

    async def request(self, client: GrpcClient, number: int, began_s: float) -> None:
        await client.call(etcd.TXN, etcd.guarded_put(self._key(number), self._value))


class Lease(GrpcLoad):
    """A load on leases. It chooses the IDs itself, so that a lease whose grant was not answered can still be
    revoked.
    """

    unit = "leases"

    async def request(self, client: GrpcClient, number: int, began_s: float) -> None:
        lease, open_ = self._space.first_lease + number, self._space.leases
        if len(open_) < MAX_OPEN_LEASES:
            open_.add(lease)
        await client.call(etcd.GRANT, etcd.grant(lease, LEASE_TTL_S))
        await client.call(etcd.PUT, etcd.put(self._space.key(number), self._value, lease))
        await client.call(etcd.KEEP_ALIVE, etcd.lease_id(lease))
        await client.call(etcd.REVOKE, etcd.lease_id(lease))
        open_.discard(lease)


class Watch(GrpcLoad):
    unit = "events"
    counts_itself = True

    def __init__(self, space: KeySpace, step: Step) -> None:
        super().__init__(space, step)
        self._watchers = Watchers(self, self._follow)

    async def prepare(self) -> None:
        with self.client(0) as client:
            answer = await key_space.ask(client, etcd.PUT, etcd.put(self._key(0), self._value))
        await self._watchers.open(self._step.watchers, etcd.read_number(answer, 1, 3))

    async def join(self) -> None:
        with self.client(0) as client:
            answer = await key_space.ask(client, etcd.RANGE, etcd.range_(self._key(0)))
        await self._watchers.open_part(self._step.watchers, etcd.read_number(answer, 1, 3))

    async def request(self, client: GrpcClient, number: int, began_s: float) -> None:
        stamp = objects.stamp(began_s)
        await client.call(etcd.PUT, etcd.put(self._key(number), stamp + self._value[len(stamp) :]))
        self._watchers.written += 1

    async def settle(self) -> None:
        await self._watchers.settle()

    async def close(self) -> None:
        await self._watchers.close()

    async def _follow(self, watcher: Watcher) -> None:
        request = etcd.watch(self._space.prefix, self._space.end, watcher.position + 1)
        with self.client(watcher.index) as client:
            watcher.index += 1  # if this member fails, try the next one
            await client.stream(etcd.WATCH, request, lambda response: _read_events(watcher, response))


def _read_events(watcher: Watcher, response: bytes) -> None:
    for number, value in fields(response):
        if number == _EVENTS and isinstance(value, bytes):
            pair: dict[int, Any] = dict(fields(etcd.read_bytes(value, 2)))
            watcher.position = pair[3]
            watcher.saw(pair.get(5, b""))
        elif number == _CANCELED:
            raise Failed("canceled", etcd.read_bytes(response, _CANCEL_REASON).decode(errors="replace"))
        elif number == _CREATED and not etcd.read_number(response, _CANCELED):
            watcher.is_open()


class GatewayLoad(StoreLoad[HttpClient]):
    def client(self, index: int) -> HttpClient:
        return HttpClient(self._space.server, index)


class JsonPut(GatewayLoad):
    async def request(self, client: HttpClient, number: int, began_s: float) -> None:
        body = b'{"key":"%b","value":"%b"}' % (b64encode(self._key(number)), b64encode(self._value))
        await client.request("POST", "/v3/kv/put", body)


class JsonRange(GatewayLoad):
    writes, needs_keys = False, True

    async def request(self, client: HttpClient, number: int, began_s: float) -> None:
        body = b'{"key":"%b","serializable":true}' if self._is_serializable else b'{"key":"%b"}'
        await client.request("POST", "/v3/kv/range", body % b64encode(self._key(number)))
