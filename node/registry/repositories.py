"""The registry's blobs, manifests and tags, in the store of images.

A tag is a name of the store. A blob waits in `blobs/` until a manifest makes it part of an image; the store removes
it after a day if none does. From then on it lies in `packed/`, and goes with its image.
"""

from __future__ import annotations

import asyncio
import fcntl
import hashlib
import json
import os
import re
import secrets
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

from certs.files import write_atomic
from node.images import archive, manifest
from node.images.concurrency import locked
from node.images.errors import Damaged, InvalidName, NotFound, PullFailed
from node.images.layers import hex_of
from node.images.manifest import Descriptor
from node.images.reference import normalise, split
from node.images.store import Store
from node.images.unpacker import Part

MAX_DOCUMENT_BYTES = 4 << 20  # of a manifest or a configuration
MAX_UPLOADS = 1000  # that are begun and not finished
MAX_PARTS = 10_000  # that a manifest refers to, directly or through others
UPLOAD, WAITING = "upload-", "pushed-"
_UPLOAD_ID = re.compile(r"[0-9a-f]{32}")
# The tag of an image's SBOM, signature or list of referrers, in a registry without the referrers API.
_ATTACHMENT = re.compile(r":sha256-[0-9a-f]{64}(\.\w+)?$")
_EMPTY_TAR = bytes(1024)


class Refused(Exception):
    """`code` is an error code of the distribution specification."""

    def __init__(self, status: int, code: str, message: str) -> None:
        super().__init__(message)
        self.status, self.code = status, code


class Repositories:
    """All methods raise Refused, and OSError for the disk."""

    def __init__(self, store: Store, host: str) -> None:
        self._store, self._host = store, host
        self._keeping = asyncio.Lock()  # images may share the blobs that are moved

    # ---- blobs

    def blob(self, digest: str) -> Path | None:
        if (waiting := self._waiting(digest)).exists():
            waiting.touch()  # whoever asks may leave out its upload
            return waiting
        return kept if (kept := self._store.pushed_blob(digest)).exists() else None

    def begin_upload(self) -> str:
        if len(list(self._store.blobs.glob(f"{UPLOAD}*"))) >= MAX_UPLOADS:
            raise Refused(429, "TOOMANYREQUESTS", f"{MAX_UPLOADS} uploads are unfinished")
        upload = secrets.token_hex(16)
        (self._store.blobs / f"{UPLOAD}{upload}").touch()
        return upload

    def upload(self, upload: str) -> Path:
        file = self._store.blobs / f"{UPLOAD}{upload}"
        if not _UPLOAD_ID.fullmatch(upload) or not file.exists():
            raise Refused(404, "BLOB_UPLOAD_UNKNOWN", "there is no such upload")
        return file

    def finish_upload(self, upload: str, digest: str) -> None:
        file, waiting = self.upload(upload), self._waiting(digest)
        with file.open("rb") as content:
            found = f"sha256:{hashlib.file_digest(content, 'sha256').hexdigest()}"
            os.fsync(content.fileno())
        if found != digest:
            file.unlink()
            raise Refused(400, "DIGEST_INVALID", f"the content has the digest {found}")
        file.replace(waiting)

    def _waiting(self, digest: str) -> Path:
        if not manifest.is_digest(digest):
            raise Refused(400, "DIGEST_INVALID", "expected a digest of SHA-256")
        return self._store.blobs / f"{WAITING}{hex_of(digest)}"

    # ---- manifests

    def manifest(self, repository: str, reference: str) -> tuple[str, bytes]:
        """Return the digest and content of a manifest, by tag or digest."""
        digest = reference
        if ":" not in reference:
            name = self._store.name_of(self.image_name(repository, reference))
            digest = name.digest.partition("@")[2] if name else ""
        file = self.blob(digest) if digest else None
        with suppress(Damaged):
            if file is not None and "schemaVersion" in manifest.document_of(content := _read(file)):
                return digest, content
        raise Refused(404, "MANIFEST_UNKNOWN", f"there is no {repository}:{reference}")

    async def put_manifest(self, repository: str, reference: str, content: bytes) -> str:
        """Store a manifest, and the image that it makes; return its digest."""
        name, digest = self.image_name(repository, reference), f"sha256:{hashlib.sha256(content).hexdigest()}"
        if ":" in reference and reference != digest:
            raise Refused(400, "DIGEST_INVALID", f"the content has the digest {digest}")
        async with self._keeping, locked(self._store.lock_file, fcntl.LOCK_SH):
            write_atomic(self._waiting(digest), content)
            try:
                await self._keep(name, digest, must_run=reference != digest)
            except PullFailed as error:
                self._waiting(digest).unlink(missing_ok=True)
                raise Refused(400, "MANIFEST_INVALID", str(error)) from error
        return digest

    async def _keep(self, name: str, digest: str, must_run: bool) -> None:
        """Unpack the image. What is pushed by digest may be for another platform or an attestation; that only
        waits for its index. Raises PullFailed."""
        files = dict(self._parts(digest))
        try:
            image_id = await archive.keep(self._store, _image(digest, files), is_loaded=False)
        except PullFailed as error:
            if _ATTACHMENT.search(name):
                image_id = await archive.keep(self._store, self._placeholder(digest), is_loaded=False)
            elif isinstance(error, NotFound) and not must_run:
                return
            else:
                raise
        self._store.keep_blobs(image_id, files)
        for each, file in files.items():
            file.replace(self._store.pushed_blob(each))
        self._store.name(name, image_id, digest)

    def _placeholder(self, digest: str) -> archive.Found:
        """Make an empty image to hold the blobs of something that cannot run, since the store names only images."""
        layer = f"sha256:{hashlib.sha256(_EMPTY_TAR).hexdigest()}"
        write_atomic(file := self._waiting(layer), _EMPTY_TAR)
        config = {"comment": f"holds {digest}", "rootfs": {"diff_ids": [layer]}}
        return archive.Found((), json.dumps(config).encode(), (Part(file, 0, len(_EMPTY_TAR)),))

    def _parts(self, top: str) -> Iterator[tuple[str, Path]]:
        """Yield a manifest and all that it refers to, by digest. Raises Damaged."""
        waiting, seen = [(top, True)], {top}
        while waiting:
            digest, is_manifest = waiting.pop()
            if (file := self.blob(digest)) is None:
                raise Refused(400, "MANIFEST_BLOB_UNKNOWN", f"{digest} was not pushed")
            yield digest, file
            new = [each for each in _references(file) if each[0] not in seen] if is_manifest else []
            seen.update(each for each, _ in new)
            waiting += new
            if len(seen) > MAX_PARTS:
                raise Damaged(f"the manifest refers to more than {MAX_PARTS} blobs")

    # ---- names

    def image_name(self, repository: str, reference: str = "latest") -> str:
        try:
            return normalise(f"{self._host}/{repository}{'@' if ':' in reference else ':'}{reference}")
        except InvalidName:
            raise Refused(400, "NAME_INVALID", "this is not a valid repository, tag or digest") from None

    def tags(self) -> dict[str, list[str]]:
        """Return the tags of each repository, in order."""
        found: dict[str, list[str]] = {}
        for name in self._store.names():
            host, repository, tag = split(name.name)
            if host == self._host and name.digest:
                found.setdefault(repository, []).extend([] if ":" in tag else [tag])
        return found


def _references(file: Path) -> list[tuple[str, bool]]:
    """List the digests in a manifest, each with whether it is of a manifest too. Raises Damaged."""
    document: Any = manifest.document_of(_read(file))
    try:
        if "manifests" in document:
            return [(str(each["digest"]), True) for each in document["manifests"]]
        return [(str(each["digest"]), False) for each in (document["config"], *document["layers"])]
    except (KeyError, TypeError) as error:
        raise Damaged("this is not the manifest of an image") from error


def _image(digest: str, files: dict[str, Path]) -> archive.Found:
    """Find the image for this machine. Raises NotFound if there is none, PullFailed."""
    for _ in range(manifest.MAX_INDEX_DEPTH):
        found = manifest.parse(_read(files[digest]))
        if isinstance(found, Descriptor):
            digest = found.digest
            continue
        config = _read(files[found.config.digest])
        platform = [manifest.document_of(config).get(each) for each in ("os", "architecture")]
        if platform not in (["linux", manifest.architecture()], ["", ""]):  # some tools name none
            raise NotFound(f"this registry takes only container images for linux/{manifest.architecture()}")
        layers = [files[each.digest] for each in found.layers]
        return archive.Found((), config, tuple(Part(each, 0, each.stat().st_size) for each in layers))
    raise Damaged("the index of the image refers to other indexes only")


def _read(file: Path) -> bytes:
    if file.stat().st_size > MAX_DOCUMENT_BYTES:
        raise Damaged(f"a manifest or configuration has more than {MAX_DOCUMENT_BYTES} bytes")
    return file.read_bytes()
