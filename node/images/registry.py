"""One image's repository, asked by the distribution specification at every endpoint that is configured for it.

Digests are checked as data comes. What fails is said in containerd's words; of several endpoints, the failure of
the one that came furthest.
"""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from http import HTTPStatus
from pathlib import Path

import aiohttp

from node.images.authentication import Authenticator
from node.images.credentials import Credentials
from node.images.errors import Damaged, NotFound, PullFailed, Unreachable
from node.images.hosts import Endpoint
from node.images.manifest import ACCEPT, Descriptor, is_digest
from node.images.web import Web, broken_off

MAX_MANIFEST_BYTES = 4 << 20
MAX_CONFIG_BYTES = 8 << 20
MAX_RESUMES = 5  # of one layer, without a byte in between
MAX_RETRIES = 5  # of one request, as in containerd
RETRY_DELAY_S = 0.05  # times the number of the retry
PASSING = (408, 429, 500, 503, 504)  # answers after which a request is sent again
DIGEST = "Docker-Content-Digest"
Progress = Callable[[int], None]  # bytes of a layer that are here


@dataclass(frozen=True, slots=True)
class Resolved:
    digest: str
    media_type: str


class Registry:
    def __init__(
        self, web: Web, endpoints: list[Endpoint], credentials: Credentials | None, reference: str
    ) -> None:
        self._reference = reference
        self._places = [_Place(web, each, credentials) for each in endpoints]

    async def resolve(self, tag: str) -> Resolved:
        """What the tag stands for now. Raises PullFailed."""
        failures: list[PullFailed] = []
        for place in self._places:
            if place.endpoint.resolves:
                try:
                    return await place.resolve(tag, self._reference)
                except PullFailed as error:
                    failures.append(error)
        raise _furthest(failures) or PullFailed("no resolve hosts: not found")

    async def manifest(self, digest: str) -> tuple[bytes, str]:
        """With its media type. Raises PullFailed."""
        return await self._document(f"manifests/{digest}", digest, MAX_MANIFEST_BYTES)

    async def config(self, wanted: Descriptor) -> bytes:
        return (await self._document(f"blobs/{wanted.digest}", wanted.digest, MAX_CONFIG_BYTES))[0]

    async def _document(self, path: str, digest: str, limit_bytes: int) -> tuple[bytes, str]:
        failures: list[PullFailed] = []
        for place in self._pulling():
            try:
                data, media_type = await place.document(path, limit_bytes)
                _check(hashlib.sha256(data).hexdigest(), digest, path.partition("/")[0].rstrip("s"))
                return data, media_type
            except PullFailed as error:
                failures.append(error)
        raise _furthest(failures) or PullFailed("no pull hosts: not found")

    async def layer(self, wanted: Descriptor, file: Path, progress: Progress) -> None:
        """Into a file, which may have the beginning already. Raises PullFailed; a file that is wrong is removed."""
        failures: list[PullFailed] = []
        for place in self._pulling():
            try:
                await _Download(place, wanted, file, progress).run()
                return
            except PullFailed as error:
                failures.append(error)
        raise _furthest(failures) or PullFailed("no pull hosts: not found")

    def _pulling(self) -> list[_Place]:
        return [each for each in self._places if each.endpoint.pulls]


class _Place:
    """The repository at one endpoint."""

    def __init__(self, web: Web, endpoint: Endpoint, credentials: Credentials | None) -> None:
        self.endpoint = endpoint
        self._web = web
        self._authenticator = Authenticator(web, endpoint, credentials)

    async def resolve(self, tag: str, reference: str) -> Resolved:
        async with await self.ask("HEAD", f"manifests/{tag}", {"Accept": ACCEPT}) as answer:
            if answer.status != HTTPStatus.METHOD_NOT_ALLOWED:
                self._check(answer, "HEAD", reference)
            digest, media_type = answer.headers.get(DIGEST, ""), answer.content_type
        if not is_digest(digest):  # a registry that says so only with the manifest itself, or not at all
            data, media_type = await self.document(f"manifests/{tag}", MAX_MANIFEST_BYTES)
            digest = f"sha256:{hashlib.sha256(data).hexdigest()}"
        return Resolved(digest, media_type)

    async def document(self, path: str, limit_bytes: int) -> tuple[bytes, str]:
        data = b""
        async with await self.ask("GET", path, {"Accept": ACCEPT}) as answer:
            self._check(answer, "GET", f"content at {answer.url}")
            try:
                async for piece in answer.content.iter_any():
                    data += piece
                    if len(data) > limit_bytes:
                        raise PullFailed(f"rejecting a document of more than {limit_bytes} bytes: not found")
            except (aiohttp.ClientError, TimeoutError, OSError) as error:
                raise PullFailed(f'failed to do request: Get "{answer.url}": {broken_off(error)}') from error
            return data, answer.content_type

    async def ask(self, method: str, path: str, headers: dict[str, str]) -> aiohttp.ClientResponse:
        """Raises PullFailed."""
        was_challenged = False
        answer = await self._send(method, path, headers)
        for retry in range(1, MAX_RETRIES + 1):
            if answer.status not in (HTTPStatus.UNAUTHORIZED, *PASSING):
                break
            answer.release()
            if answer.status == HTTPStatus.UNAUTHORIZED:
                await self._authenticator.answer(answer.headers.get("WWW-Authenticate", ""), was_challenged)
                was_challenged = True
            else:
                await asyncio.sleep(retry * RETRY_DELAY_S)
            answer = await self._send(method, path, headers)
        return answer

    async def _send(self, method: str, path: str, headers: dict[str, str]) -> aiohttp.ClientResponse:
        """A server that wants TLS hangs up on plain HTTP, or calls it a bad request."""
        endpoint = self.endpoint
        if not endpoint.may_have_tls:
            return await self._send_to(endpoint, method, path, headers)
        try:
            answer = await self._send_to(endpoint, method, path, headers)
            if answer.status == HTTPStatus.BAD_REQUEST:
                answer.release()
                self._check(answer, method, path)
        except PullFailed:
            with suppress(PullFailed):
                return await self._change_to_tls(method, path, headers)
            raise
        return answer

    async def _change_to_tls(self, method: str, path: str, headers: dict[str, str]) -> aiohttp.ClientResponse:
        endpoint = self.endpoint.with_tls()
        answer = await self._send_to(endpoint, method, path, headers)
        self.endpoint = endpoint
        return answer

    async def _send_to(
        self, endpoint: Endpoint, method: str, path: str, headers: dict[str, str]
    ) -> aiohttp.ClientResponse:
        url = f"{endpoint.url}/{endpoint.path}/{path}"
        url += f"?ns={endpoint.namespace}" if endpoint.namespace else ""
        sent = {**dict(endpoint.headers), **headers, **self._authenticator.headers}
        return await self._web.send(endpoint, method, url, sent)

    def _check(self, answer: aiohttp.ClientResponse, method: str, what: str) -> None:
        if answer.status == HTTPStatus.NOT_FOUND:
            raise NotFound(f"{what}: not found")
        if answer.status != HTTPStatus.OK:
            status = f"{answer.status} {answer.reason}"
            raise PullFailed(f"unexpected status from {method} request to {answer.url}: {status}")


class _Download:
    """One layer from one endpoint: it goes on where it was cut off, or where an earlier pull has ended."""

    def __init__(self, place: _Place, wanted: Descriptor, file: Path, progress: Progress) -> None:
        self._place = place
        self._wanted = wanted
        self._file = file
        self._progress = progress
        self._hash = hashlib.sha256()
        self._size_bytes = 0

    async def run(self) -> None:
        self._take_up()
        idle = 0
        while self._size_bytes < self._wanted.size_bytes:
            before = self._size_bytes
            try:
                await self._fetch()
                break
            except (aiohttp.ClientError, TimeoutError, OSError) as error:
                idle = idle + 1 if self._size_bytes == before else 0
                if idle >= MAX_RESUMES or isinstance(error, TimeoutError) or _is_of_disk(error):
                    raise PullFailed(
                        f"failed to copy: httpReadSeeker: failed open: {broken_off(error)}"
                    ) from error
        self._finish()

    def _take_up(self) -> None:
        if self._file.exists():
            with self._file.open("rb") as file:
                while data := file.read(1 << 20):
                    self._hash.update(data)
                    self._size_bytes += len(data)

    async def _fetch(self) -> None:
        headers = {"Accept": f"{self._wanted.media_type}, */*", "Accept-Encoding": "identity"}
        if self._size_bytes:
            headers["Range"] = f"bytes={self._size_bytes}-"
        async with await self._place.ask("GET", f"blobs/{self._wanted.digest}", headers) as answer:
            self._check(answer)
            if answer.status == HTTPStatus.OK and self._size_bytes:
                self._begin_anew()
            with self._file.open("ab") as file:
                async for piece in answer.content.iter_any():
                    file.write(piece)
                    self._hash.update(piece)
                    self._size_bytes += len(piece)
                    self._progress(self._size_bytes)
                    if self._size_bytes > self._wanted.size_bytes:
                        break

    def _check(self, answer: aiohttp.ClientResponse) -> None:
        if answer.status == HTTPStatus.NOT_FOUND:
            what = f"{self._wanted.digest} ({self._wanted.media_type})"
            raise NotFound(
                "failed to copy: httpReadSeeker: failed open: "
                f"could not fetch content descriptor {what} from remote: not found"
            )
        if answer.status not in (HTTPStatus.OK, HTTPStatus.PARTIAL_CONTENT):
            raise PullFailed(
                "failed to copy: httpReadSeeker: failed open: "
                f"unexpected status from GET request to {answer.url}: {answer.status} {answer.reason}"
            )

    def _begin_anew(self) -> None:
        self._file.unlink(missing_ok=True)
        self._hash, self._size_bytes = hashlib.sha256(), 0

    def _finish(self) -> None:
        try:
            if self._size_bytes != self._wanted.size_bytes:
                raise Damaged(
                    f'failed commit on ref "layer-{self._wanted.digest}": "layer-{self._wanted.digest}" failed '
                    f"size validation: {self._size_bytes} != {self._wanted.size_bytes}: failed precondition"
                )
            _check(self._hash.hexdigest(), self._wanted.digest, "layer")
        except Damaged:
            self._file.unlink(missing_ok=True)
            raise


def _check(found: str, wanted: str, kind: str) -> None:
    if f"sha256:{found}" != wanted:
        raise Damaged(
            f'failed commit on ref "{kind}-{wanted}": unexpected commit digest sha256:{found}, '
            f"expected {wanted}: failed precondition"
        )


def _furthest(failures: list[PullFailed]) -> PullFailed | None:
    """An answer says more than silence, and one about the image more than one about the way there."""

    def rank(error: PullFailed) -> int:
        return 0 if isinstance(error, Unreachable) else 1 if isinstance(error, NotFound) else 2

    return max(failures, key=rank, default=None)


def _is_of_disk(error: BaseException) -> bool:
    return isinstance(error, OSError) and not isinstance(error, (ConnectionError, aiohttp.ClientError))
