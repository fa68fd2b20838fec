"""Three members of Balsa's store and three of a real etcd, on this machine and the same disk, with the same
certificates; their flags differ in nothing that costs time."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
import statistics
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

from balsa_base.program import process_table
from balsa_certs.tls import client_context
from balsa_launcher.state.ports import free_ports
from balsa_store.client import StoreClient
from balsa_tools.bench import chores, etcd, etcd_cluster, key_space
from balsa_tools.bench.connection import Failed, Server
from balsa_tools.bench.grpc import GrpcClient
from bench import peer_etcd
from bench.versions import ROOT

NAMES = ("m1", "m2", "m3")
PROGRAMS = {"etcd": ["etcd", "--log-level=error"], "balsa": [sys.executable, "-m", "balsa_store.member"]}
START_TIMEOUT_S = 60.0
PER_TRANSACTION = 100
_IDLE_CHECK_S = 1.2  # Balsa may begin a snapshot up to a second after the last write.
_IDLE_SHARE = 0.1  # Stores that use less of a core have finished their background work.
_IDLE_TIMEOUT_S = 20.0


class Cluster:
    def __init__(
        self,
        program: list[str],
        directory: Path,
        pki: Path,
        etcd: etcd_cluster.Program | None,
        names: Sequence[str] = NAMES,
    ) -> None:
        """`etcd` describes the program, unless it is Balsa's."""
        self._etcd = etcd
        self._names = names
        urls = [f"https://127.0.0.1:{port}" for port in free_ports(3 * len(names))]
        self.urls = urls[0::3]
        self._peer_urls = dict(zip(names, urls[1::3], strict=True))
        # Balsa's Python client uses etcd's JSON gateway.
        self.http_urls = urls[2::3] if etcd and etcd.has_http_port else self.urls
        self._program = program
        self._directory = directory
        self.pki = pki
        self.start_s = 0.0  # from the first process until every member answers a read
        self.processes: list[asyncio.subprocess.Process] = []
        self.directories = [directory / name for name in names]

    def single_member(self, folder: str) -> Cluster:
        """Describe another store of the same program, which has one member and is not started."""
        return Cluster(self._program, self._directory / folder, self.pki, self._etcd, NAMES[:1])

    def restore_flags(self, number: int) -> list[str]:
        """Return the flags with which `snapshot restore` creates a member's directory."""
        return [
            flag for flag in self._flags(number) if flag.startswith(("--name", "--data-dir", "--initial"))
        ]

    def client_context(self) -> ssl.SSLContext:
        return client_context(self.pki / "ca.crt", self.pki / "client.crt", self.pki / "client.key")

    def server(self) -> Server:
        """Describe this store to the clients of the load generator."""
        http_urls = dict(zip(self.urls, self.http_urls, strict=True))
        return Server(self.urls, self.client_context, http_urls=http_urls)

    async def fill(self, prefix: bytes, keys: int, value_bytes: int) -> None:
        """Write the keys from 0 to `keys` in transactions, each with a value of its own."""

        async def write(client: GrpcClient, first: int) -> None:
            numbers = range(first, first + PER_TRANSACTION)
            pairs = ((prefix + b"%010d" % n, b"%0*d" % (value_bytes, n)) for n in numbers)
            await key_space.ask(client, etcd.TXN, etcd.puts(pairs))

        await chores.for_each(GrpcClient, self.server(), range(0, keys, PER_TRANSACTION), write)

    async def start(self) -> None:
        began = time.monotonic()
        for number in range(len(self._names)):
            self.processes.append(await self._spawn(number))
        await self.wait_ready()
        self.start_s = time.monotonic() - began

    def _flags(self, number: int) -> list[str]:
        return etcd_cluster.member_flags(
            self._names[number], self.urls[number], self._peer_urls, self.directories[number], self.pki
        )

    async def _spawn(self, number: int) -> asyncio.subprocess.Process:
        flags = self._flags(number)
        if self._etcd:
            flags += self._etcd.http_flags(self.http_urls[number])
        return await asyncio.create_subprocess_exec(
            *self._program,
            *flags,
            stdout=asyncio.subprocess.DEVNULL,
            stderr=asyncio.subprocess.DEVNULL,
        )

    async def leader_term(self) -> int:
        async with StoreClient(self.http_urls, self.client_context()) as client:
            return (await client.status(self.http_urls[0])).raft_term

    async def leader(self) -> int:
        """Which of the members leads."""
        statuses = {}
        for number in self.live():
            async with StoreClient([self.http_urls[number]], self.client_context()) as client:
                statuses[number] = await client.status(self.http_urls[number])
        return next(number for number, status in statuses.items() if status.leader == status.member_id)

    def live(self) -> list[int]:
        """Return the numbers of the members that run."""
        return [number for number, process in enumerate(self.processes) if process.returncode is None]

    async def kill(self, number: int) -> None:
        with contextlib.suppress(ProcessLookupError):
            self.processes[number].kill()
        await self.processes[number].wait()

    async def restart(self, *numbers: int) -> None:
        for number in numbers:
            self.processes[number] = await self._spawn(number)
        await self.wait_ready()

    def cpu_s(self) -> float:
        """Processor time of all running members together."""
        return sum(process_table.cpu_s(self.processes[number].pid) for number in self.live())

    def memory_mib(self, number: int) -> dict[str, float]:
        """Resident, and of it what is the process's own and what are pages of its files."""
        lines = Path(f"/proc/{self.processes[number].pid}/status").read_text().splitlines()
        fields = dict(
            line.split(":", 1) for line in lines if line.startswith(("VmRSS", "RssAnon", "RssFile"))
        )
        return {name: round(int(value.split()[0]) / 1024, 1) for name, value in fields.items()}

    def disk_mib(self) -> float:
        """Return what the median member's files take, with those that are open and have no name."""
        sizes = []
        for directory, process in zip(self.directories, self.processes, strict=True):
            blocks = {}
            for path in (*directory.rglob("*"), *Path(f"/proc/{process.pid}/fd").iterdir()):
                with contextlib.suppress(FileNotFoundError):
                    if path.resolve().is_relative_to(directory):
                        blocks[path.stat().st_ino] = path.stat().st_blocks
            sizes.append(sum(blocks.values()) * 512 / 2**20)
        return statistics.median(sizes)

    async def wait_ready(self) -> None:
        """Wait until every member answers a linearizable read, for which it must have caught up."""
        server = self.server()
        async with asyncio.timeout(START_TIMEOUT_S):
            for url in self.urls:
                with GrpcClient(replace(server, urls=[url])) as client:
                    while True:
                        with contextlib.suppress(Failed):
                            await client.call(etcd.RANGE, etcd.range_(b"ready"))
                            break
                        await asyncio.sleep(0.02)

    async def stop(self) -> None:
        for number in self.live():
            await self.kill(number)


async def until_idle(clusters: Mapping[str, Cluster]) -> None:
    """Wait for the background work that a load has left, which would otherwise slow the next store's turn."""
    deadline = time.monotonic() + _IDLE_TIMEOUT_S
    while time.monotonic() < deadline:
        before_s = sum(cluster.cpu_s() for cluster in clusters.values())
        await asyncio.sleep(_IDLE_CHECK_S)
        if sum(cluster.cpu_s() for cluster in clusters.values()) - before_s < _IDLE_SHARE * _IDLE_CHECK_S:
            return


@asynccontextmanager
async def running(
    kinds: Sequence[str] = tuple(PROGRAMS), programs: Mapping[str, list[str]] = PROGRAMS
) -> AsyncIterator[dict[str, Cluster]]:
    """Run these kinds of store on the checkout's disk, since a memory file system would make every sync free."""
    with tempfile.TemporaryDirectory(prefix=".bench-", dir=ROOT) as name:
        directory = Path(name)
        etcd_cluster.write_certificates(directory, NAMES)
        described = {"etcd": peer_etcd.program(programs["etcd"][0])} if "etcd" in kinds else {}
        clusters: dict[str, Cluster] = {}
        try:
            for kind in kinds:  # Each store has taken its ports before the next one looks for free ones.
                (directory / kind).mkdir()
                clusters[kind] = Cluster(programs[kind], directory / kind, directory, described.get(kind))
                await clusters[kind].start()
            yield clusters
        finally:
            for cluster in clusters.values():
                await cluster.stop()
