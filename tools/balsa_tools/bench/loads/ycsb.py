"""The core workloads of YCSB (Cooper et al., "Benchmarking Cloud Serving Systems with YCSB", 2010).

A record is one value, so an update replaces all of it.
"""

from __future__ import annotations

import math

from balsa_tools.bench.grpc import GrpcClient
from balsa_tools.bench.key_space import KeySpace
from balsa_tools.bench.loads.store import RandomLoad
from balsa_tools.bench.plan import SCAN_KEYS, YCSB_PERCENTAGES, Operation, Step


class Ycsb(RandomLoad):
    unit = "operations"

    def __init__(self, space: KeySpace, step: Step) -> None:
        super().__init__(space, step)
        percentages = YCSB_PERCENTAGES[step.workload]
        self._operations = [operation for operation, percent in percentages.items() for _ in range(percent)]
        writes = sum(operation not in (Operation.READ, Operation.SCAN) for operation in self._operations)
        self.write_bytes = math.ceil(self.write_bytes * writes / len(self._operations))
        self._inserts = 0

    async def request(self, client: GrpcClient, number: int, began_s: float) -> str:
        match operation := self._random.choice(self._operations):
            case Operation.READ:
                await self._read(client, self._keys.draw())
            case Operation.UPDATE:
                await self._write(client, self._keys.draw())
            case Operation.INSERT:
                await self._write(client, index := self._new_index())
                self._keys.note_insert(index)
            case Operation.SCAN:
                first, count = self._keys.draw(), self._random.randint(1, SCAN_KEYS)
                await self._read(client, first, self._space.key(first + count))
            case Operation.READ_MODIFY_WRITE:
                await self._read(client, index := self._keys.draw())
                await self._write(client, index)
        return operation

    def _new_index(self) -> int:
        """Number the next inserted key. A scan reads a range of numbers, so the processes take turns and leave
        no gaps."""
        index = self._step.objects + self._inserts * self.part.count + self.part.index
        self._inserts += 1
        return index
