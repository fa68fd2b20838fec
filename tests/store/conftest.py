"""Fixtures of the store's tests: a real etcd, and members that are processes."""

import asyncio
import contextlib
import shutil
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from balsa_store.client import StoreClient, StoreError
from tests.store import tls_files
from tests.store.members import arguments, in_process  # noqa: F401
from tests.store.tls_files import TlsFiles
from tests.support import fork_server
from tests.support.layout import ROOT
from tests.support.ports import free_port
from tests.support.versions import Code
from tests.support.virtual_time import pytest_asyncio_loop_factories, virtual_time  # noqa: F401
from tests.support.waiting import eventually

START_TIMEOUT_S = 20.0

tls = tls_files.tls


async def wait_ready(client: StoreClient, process: asyncio.subprocess.Process | None = None) -> None:
    """Until a linearizable read is answered."""
    deadline = asyncio.get_running_loop().time() + START_TIMEOUT_S
    while True:
        try:
            await client.range(b"\x00ready")
            return
        except StoreError:
            if asyncio.get_running_loop().time() > deadline:
                raise
            assert process is None or process.returncode is None, "the store ended while starting"
            await asyncio.sleep(0.05)


async def stop_process(process: asyncio.subprocess.Process) -> None:
    if process.returncode is None:
        process.kill()
    await process.wait()


@asynccontextmanager
async def real_etcd(directory: Path, tls: TlsFiles, *flags: str) -> AsyncIterator[str]:
    """Debian's etcd as a single member; yields its client URL."""
    client_url, peer_url = (f"https://127.0.0.1:{free_port()}" for _ in range(2))
    process = await asyncio.create_subprocess_exec(
        "etcd",
        *("--name", "m1", "--data-dir", str(directory / "etcd"), "--log-level", "error"),
        *("--listen-client-urls", client_url, "--advertise-client-urls", client_url),
        *("--listen-peer-urls", peer_url, "--initial-advertise-peer-urls", peer_url),
        *("--initial-cluster", f"m1={peer_url}", "--unsafe-no-fsync"),
        *("--cert-file", str(tls.cert), "--key-file", str(tls.key)),
        *("--client-cert-auth", "--trusted-ca-file", str(tls.ca)),
        *("--peer-cert-file", str(tls.cert), "--peer-key-file", str(tls.key)),
        *("--peer-client-cert-auth", "--peer-trusted-ca-file", str(tls.ca)),
        *flags,
        stdout=asyncio.subprocess.DEVNULL,
        stderr=asyncio.subprocess.DEVNULL,
    )
    try:
        async with StoreClient([client_url], tls.client_context()) as client:
            await wait_ready(client, process)
        yield client_url
    finally:
        await stop_process(process)


needs_etcd = pytest.mark.skipif(shutil.which("etcd") is None, reason="no etcd on this machine")


class BalsaMember:
    """One `balsa store` process that can be killed and started again on its data."""

    def __init__(self, directory: Path, tls: TlsFiles, name: str, client_port: int, cluster: str) -> None:
        self.name = name
        self.url = f"https://127.0.0.1:{client_port}"
        self.log = directory / f"{name}.log"
        self._argv = arguments(directory, tls, name, self.url, cluster)
        self.flags: list[str] = []
        self.source: Path | None = None  # of another release
        self.pass_fds: tuple[int, ...] = ()
        self.process: asyncio.subprocess.Process | None = None

    async def start(self) -> None:
        if self.source is None and not self.pass_fds:
            self.process = fork_server.AsyncProcess(
                "balsa_store.member.main", [*self._argv, *self.flags], self.log
            )
            return
        with self.log.open("ab") as log:
            self.process = await asyncio.create_subprocess_exec(
                *Code(self.source or ROOT).program("balsa_store.member"),
                *self._argv,
                *self.flags,
                stdout=log,
                stderr=log,
                pass_fds=self.pass_fds,
            )

    async def kill(self) -> None:
        if self.process is not None:
            await stop_process(self.process)

    async def terminate(self) -> int:
        assert self.process is not None
        self.process.terminate()
        return await asyncio.wait_for(self.process.wait(), START_TIMEOUT_S)


class BalsaCluster:
    def __init__(self, directory: Path, tls: TlsFiles, size: int) -> None:
        names = [f"m{number + 1}" for number in range(size)]
        cluster = ",".join(f"{name}=https://127.0.0.1:{free_port()}" for name in names)
        self.tls = tls
        self.initial_cluster = cluster
        self.members = [BalsaMember(directory, tls, name, free_port(), cluster) for name in names]

    @property
    def urls(self) -> list[str]:
        return [member.url for member in self.members]

    def client(self, *urls: str, **options: Any) -> StoreClient:
        return StoreClient(urls or self.urls, self.tls.client_context(), **options)

    async def leader(self) -> BalsaMember:
        """The member that leads, as soon as there is one."""
        deadline = asyncio.get_running_loop().time() + START_TIMEOUT_S
        async with self.client() as client:
            while asyncio.get_running_loop().time() < deadline:
                for member in self.members:
                    with contextlib.suppress(StoreError):
                        status = await client.status(member.url)
                        if status.leader == status.member_id:
                            return member
                await asyncio.sleep(0.05)
        raise AssertionError("no leader")

    async def hand_over(self, member: BalsaMember) -> None:
        """Make this member the leader."""
        async with self.client(request_timeout_s=30) as client:

            async def leads() -> bool:
                status = await client.status(member.url)
                if status.leader != status.member_id:
                    await client.move_leader(status.member_id)
                return status.leader == status.member_id

            await eventually(leads)


@asynccontextmanager
async def balsa_cluster(
    directory: Path, tls: TlsFiles, size: int = 1, flags: Sequence[str] = ()
) -> AsyncIterator[BalsaCluster]:
    cluster = BalsaCluster(directory, tls, size)
    try:
        for member in cluster.members:
            member.flags = list(flags)
            await member.start()
        for member in cluster.members:
            async with cluster.client(member.url) as client:
                await wait_ready(client, member.process)
        yield cluster
    finally:
        for member in cluster.members:
            await member.kill()
