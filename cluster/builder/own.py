"""One try at a build with Balsa's own builder.

Buildah pulls nothing. When it misses an image, that is imported from the store and the build is repeated from its
cache. If the store lacks it too, the caller pulls it and tries again. So a base comes from where a pod's image
would, and no credential enters the container.
"""

from __future__ import annotations

import asyncio
import fcntl
import os
import resource
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import orjson

from cluster.builder import buildah, cache, container
from cluster.cluster_file import bounded
from cluster.cluster_file.description import Build
from cluster.errors import ClusterError
from cluster.home import Home
from cluster.lifecycle import builds
from cluster.past.history_text import printable
from component_base.program.redaction import redacted
from node import linux
from node.images import archive, export
from node.images.concurrency import locked
from node.images.errors import ImagesError, InUse
from node.images.layers import hex_of
from node.images.reference import normalise
from node.images.store import LOADED, Store
from node.network.rtnetlink import Rtnetlink
from node.offline import is_offline
from node.runtime.interface import Mount, RuntimeError_

IMAGE_VARIABLE = "BALSA_BUILDER_IMAGE"
_IMAGE = "quay.io/buildah/stable:v1.43"
_PROXIES = ("http_proxy", "https_proxy", "ftp_proxy", "no_proxy")
_RLIMITS = {"nofile": resource.RLIMIT_NOFILE, "nproc": resource.RLIMIT_NPROC}
_BUILDS_BETWEEN_PRUNES = 50
_KEPT_OUTPUT_BYTES = 256 * 1024
_STEP_CHARS, _FRAME_S = 60, 0.1


def attempt(wanted: Build, home: Home, store: Store, waiting: Callable[[str], None]) -> str:
    """Build an image into the store and return "", or return the name of an image that has to be pulled first.

    The process must have the rights of pods, and ends afterwards: offline, it loses its network.
    Raises ClusterError.
    """
    try:
        store.create()
        if store.find(image := normalise(os.environ.get(IMAGE_VARIABLE) or _IMAGE)) is None:
            return image
        with cache.opened(store, waiting) as opened:
            return asyncio.run(_in_container(wanted, home, store, image, opened, waiting))
    except TimeoutError:
        raise ClusterError(f"{wanted} was not built within {builds.TIMEOUT_S:.0f} s") from None
    except (OSError, ImagesError, RuntimeError_) as error:
        raise ClusterError(f"cannot build {wanted}: {error}") from error


async def _in_container(
    wanted: Build, home: Home, store: Store, image: str, opened: cache.Cache, waiting: Callable[[str], None]
) -> str:
    mounts = [
        Mount(buildah.CONTEXT, str(wanted.context.resolve()), read_only=True),
        Mount(buildah.CACHE, str(opened.mounted), of_node=True),
    ]
    environment = {name: value for name, value in os.environ.items() if name.lower() in _PROXIES}
    environment |= buildah.ENVIRONMENT
    if is_offline():
        linux.unshare(linux.CLONE_NEWNET)
        with Rtnetlink() as links:
            links.set_up("lo")
    async with (
        asyncio.timeout(builds.TIMEOUT_S),
        locked(store.lock_file, fcntl.LOCK_SH),
        container.running(opened.runtime, home, store, image, mounts, environment) as running,
    ):
        _write_inputs(wanted, running)
        missing = await _Session(wanted, store, opened, running, waiting).build()
    _remove_superseded(store, opened)
    return missing


def _write_inputs(wanted: Build, running: container.Container) -> None:
    dockerfile = builds.dockerfile_of(wanted)
    settings = buildah.settings(has_overlays=running.runtime.has_layers_on_disk)
    files = {name: text.encode() for name, text in settings.items()}
    files[buildah.DOCKERFILE] = bounded.read(dockerfile)
    if (ignored := Path(f"{dockerfile}.dockerignore")).is_file():
        files[f"{buildah.DOCKERFILE}.dockerignore"] = bounded.read(ignored)
    files |= {buildah.secret_file(at): builds.value_of(each) for at, each in enumerate(wanted.secrets)}
    for name, content in files.items():
        (running.inputs / name).touch(0o700)
        (running.inputs / name).write_bytes(content)


def _remove_superseded(store: Store, opened: cache.Cache) -> None:
    """Remove the results of earlier builds that have lost their name, unless a container still needs them."""
    named = {each.id for each in store.names()}
    for key, image_id in list(opened.record.built.items()):
        with suppress(InUse):
            if image_id not in named:
                store.remove_unused(image_id)
                del opened.record.built[key]
    opened.save()


class _Output:
    """The end of a command's output, and the last step that it has named."""

    def __init__(self) -> None:
        self._end, self.step = b"", ""

    async def write(self, data: bytes) -> None:
        self._end = self._end[-_KEPT_OUTPUT_BYTES:] + data
        self.step = buildah.last_step(data.decode(errors="replace")) or self.step

    def __str__(self) -> str:
        return self._end.decode(errors="replace")


class _Session:
    """Buildah's commands for one image."""

    def __init__(
        self,
        wanted: Build,
        store: Store,
        opened: cache.Cache,
        running: container.Container,
        waiting: Callable[[str], None],
    ) -> None:
        self._wanted, self._store, self._cache, self._record = wanted, store, opened, opened.record
        self._container, self._waiting = running, waiting
        self._hidden = builds.secret_texts(wanted)

    async def build(self) -> str:
        await self._tidy_storage()
        limits = {name: resource.getrlimit(each)[1] for name, each in _RLIMITS.items()}
        imported: set[str] = set()
        while output := await self._try(
            buildah.build(self._wanted, filter(buildah.is_pinned, self._record.bases), limits)
        ):
            if not (base := buildah.missing_base(str(output))) or base in imported:
                raise self._failure(output)
            if (found := self._store.find(normalise(base))) is None:
                return normalise(base)
            await self._import(base if buildah.is_pinned(base) else normalise(base), found.id)
            imported.add(base)
        await self._keep_result()
        return ""

    async def _tidy_storage(self) -> None:
        """Forget the bases whose names stand for other images now, and keep the storage within its bound."""
        if self._cache.was_interrupted:
            await self._run(["buildah", "rm", "--all"])
        for base, image_id in list(self._record.bases.items()):
            if (now := self._store.name_of(normalise(base))) is None or now.id != image_id:
                output = await self._try(["buildah", "rmi", buildah.tag_of(base)])
                if output and "image not known" not in str(output):
                    raise self._failure(output)
                del self._record.bases[base]
        if self._record.unpruned >= _BUILDS_BETWEEN_PRUNES:
            await self._run(["buildah", "rmi", "--prune"])
            self._record.unpruned = 0

    async def _import(self, base: str, image_id: str) -> None:
        self._waiting(f"importing {base}"[:_STEP_CHARS])
        self._record.bases[base] = ""  # a killed import leaves a base that counts as outdated
        self._cache.save()
        image = export.of_store(self._store, image_id, self._cache.scratch)
        image = replace(image, config=buildah.with_history(image.config))
        export.write(image, buildah.tag_of(base), self._cache.scratch / buildah.BASE_ARCHIVE)
        await self._run(buildah.import_base())
        self._record.bases[base] = image_id
        self._cache.save()

    async def _keep_result(self) -> None:
        built = (self._cache.scratch / buildah.ID_FILE).read_text().strip()
        if not (built in self._record.built and self._store.is_whole(self._record.built[built])):
            self._record.built[built] = await archive.keep(self._store, await self._export(built))
            self._record.unpruned += 1
        self._store.name(normalise(self._wanted.name), self._record.built[built], source=LOADED)

    async def _export(self, built: str) -> archive.Found:
        """Take an image out of Buildah's storage. Empty files stand in for the layers that the store has."""
        layout = self._cache.scratch / buildah.LAYOUT
        (blobs := layout / "blobs/sha256").mkdir(parents=True)
        layers = (each for image in self._store.ids() for each in self._store.diff_ids(image))
        known = {each: file for each in layers if (file := self._store.packed_layer(each)).exists()}
        for each in known:
            (blobs / hex_of(each)).touch()
        await self._run(buildah.export(built))
        (entry,) = orjson.loads((layout / "index.json").read_bytes())["manifests"]
        manifest = orjson.loads((blobs / hex_of(entry["digest"])).read_bytes())
        files = (known.get(it["digest"]) or blobs / hex_of(it["digest"]) for it in manifest["layers"] or ())
        config = (blobs / hex_of(manifest["config"]["digest"])).read_bytes()
        return archive.Found((), config, tuple(map(export.whole_file, files)))

    async def _run(self, command: Sequence[str]) -> None:
        if output := await self._try(command):
            raise self._failure(output)

    async def _try(self, command: Sequence[str]) -> _Output | None:
        """Run a command while its present step is shown, and return its output if it fails."""
        output = _Output()
        task = asyncio.create_task(self._container.run(command, output))
        try:
            while not task.done():
                self._waiting(self._shown(f"{self._wanted.name} {output.step}")[:_STEP_CHARS])
                await asyncio.wait([task], timeout=_FRAME_S)
        finally:
            task.cancel()
        return output if task.result() else None

    def _failure(self, output: _Output) -> ClusterError:
        return ClusterError(
            f"the build of {self._wanted.name} has failed:\n"
            + self._shown(buildah.failure(output.step, str(output)))
        )

    def _shown(self, text: str) -> str:
        return "\n".join(map(printable, redacted(text, self._hidden).expandtabs().splitlines()))
