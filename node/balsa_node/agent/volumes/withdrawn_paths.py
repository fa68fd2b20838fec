"""Finds the containers that still have a path of the machine which the user has stopped sharing.

A running container keeps its mounts, and open files would outlast an unmount, so only its end closes the access.
The node's shared-paths.json has the paths that were shared when the node last looked. When one is missing from the
settings, the node records the containers that reach it, and unmounts it from its own root.
"""

import asyncio
import os
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Literal, Protocol, runtime_checkable

import msgspec

from balsa_certs.files import write_atomic
from balsa_node import linux
from balsa_node.agent.errors import VolumeError
from balsa_node.agent.volumes import path_record
from balsa_node.agent.volumes.host_mounts import HostMount
from balsa_node.runtime.interface import ContainerState, ContainerStatus, Runtime

FILE = "shared-paths.json"


class Access(msgspec.Struct, frozen=True):
    """The right to read, and unless `read_only` to write, a resolved path of the machine and all below it."""

    path: str
    read_only: bool

    def covers(self, other: Access) -> bool:
        return Path(other.path).is_relative_to(self.path) and (other.read_only or not self.read_only)


class _Grant(Access, frozen=True):
    target: str | None = None  # The node's root has it here. A path that an upgrade has shared has no target.


class _Record(msgspec.Struct):
    format: Literal[1] = 1
    granted: list[_Grant] = []
    held: dict[str, list[Access]] = {}  # what each container has kept, by its ID


@runtime_checkable
class _SharesPaths(Protocol):
    """A runtime that shows the shared paths to containers of the machine's programs."""

    def shared_with(self, container_id: str) -> list[str]: ...


@runtime_checkable
class _HasRoot(Protocol):
    async def withdraw_from_root(self, target: str, *, only_writing: bool) -> None: ...


class WithdrawnPaths:
    def __init__(self, node_root: Path, mounts: Sequence[HostMount], runtime: Runtime) -> None:
        self._root = node_root
        self._mounts = mounts
        self._runtime = runtime
        self._lock = asyncio.Lock()

    async def close(self) -> dict[str, set[str]]:
        """Close the withdrawn paths for new containers, and return those that running containers keep, by the UID
        of their pod. Raises VolumeError, OSError, RuntimeError_."""
        async with self._lock:
            known = self._read()
            granted = self._granted()
            withdrawn = [grant for grant in known.granted if grant not in granted]
            record = _Record(granted=granted)
            kept: dict[str, set[str]] = {}
            for pod_uid, container in await self._running() if withdrawn or known.held else ():
                reached = (it for grant in withdrawn for it in self._reached(pod_uid, container, grant))
                for access in dict.fromkeys((*known.held.get(container.id, ()), *reached)):
                    if not any(grant.covers(access) for grant in granted):
                        record.held.setdefault(container.id, []).append(access)
                        kept.setdefault(pod_uid, set()).add(access.path)
            if withdrawn:
                # The unmount propagates to some containers, so they are recorded first.
                self._write(msgspec.structs.replace(record, granted=known.granted))
                await self._unmount(withdrawn, granted)
            if record != known:
                self._write(record)
            return kept

    def _granted(self) -> list[_Grant]:
        record = path_record.read(self._root)
        of_upgrade = record.shared if isinstance(record, path_record.Record) else []
        return [
            *(_Grant(os.path.realpath(it.source), it.read_only, str(it.target)) for it in self._mounts),
            *(_Grant(os.path.realpath(path), read_only=False) for path in of_upgrade),
        ]

    async def _running(self) -> list[tuple[str, ContainerStatus]]:
        containers = await self._runtime.list_containers()
        pod_uids = {sandbox.id: sandbox.config.uid for sandbox in await self._runtime.list_pod_sandboxes()}
        return [
            (pod_uids[container.sandbox_id], container)
            for container in containers
            if container.state is not ContainerState.EXITED and container.sandbox_id in pod_uids
        ]

    def _reached(self, pod_uid: str, container: ContainerStatus, grant: _Grant) -> Iterator[Access]:
        """Yield what a container has of a shared path: as a volume, inside a volume of the node's root, or as a
        container of the machine's programs."""
        for mount in container.config.mounts:
            source = Path(os.path.realpath(mount.host_path))
            # The user may share the folder in which the cluster keeps the volumes of its own.
            is_of_cluster = source.is_relative_to(self._root.resolve().parent) or pod_uid in source.parts
            if mount.node_path and grant.target and Path(grant.target).is_relative_to(mount.node_path):
                inside = Path(mount.container_path, Path(grant.target).relative_to(mount.node_path))
                if str(inside) in _mount_points(container):
                    yield Access(grant.path, grant.read_only)
            elif source.is_relative_to(grant.path) and not (mount.image or mount.node_path or is_of_cluster):
                yield Access(str(source), mount.read_only)
        if isinstance(self._runtime, _SharesPaths) and grant.path in self._runtime.shared_with(container.id):
            yield Access(grant.path, read_only=True)  # Its changes stay in the container.

    async def _unmount(self, withdrawn: Sequence[_Grant], granted: Sequence[_Grant]) -> None:
        if not isinstance(self._runtime, _HasRoot):
            return
        for grant in withdrawn:
            stays = msgspec.structs.replace(grant, read_only=not grant.read_only) in granted
            if grant.target and not (stays and grant.read_only):
                await self._runtime.withdraw_from_root(grant.target, only_writing=stays)

    def _read(self) -> _Record:
        try:
            return msgspec.json.decode((self._root / FILE).read_bytes(), type=_Record)
        except FileNotFoundError:
            return _Record()
        except msgspec.DecodeError as error:
            raise VolumeError(
                f"{self._root / FILE} is damaged or of a newer Balsa ({error}); delete it, and restart the cluster "
                "if you have removed a mount"
            ) from error

    def _write(self, record: _Record) -> None:
        write_atomic(self._root / FILE, msgspec.json.encode(record))


def _mount_points(container: ContainerStatus) -> set[str]:
    with suppress(OSError):  # It has just ended, or has not started.
        return {point for point, _ in linux.mounts(container.pid)}
    return set()
