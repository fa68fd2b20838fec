"""The machine's own Docker, Podman and containerd, as sources of images: what `docker build` has just made runs;
nobody has to push or load it.

Docker and Podman speak the Engine API on a unix socket, of which two calls are enough:

    GET /images/NAME/json     what the name stands for now
    GET /images/NAME/get      the image as an archive

`identify` is asked whenever a container is made, so it has to be quick: an engine that does not answer is left
alone for a while.
"""

from __future__ import annotations

import http.client
import json
import os
import socket
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from pathlib import Path
from typing import Any, Protocol
from urllib.parse import quote

from node.images.containerd import SOCKET, Containerd
from node.images.errors import PullFailed
from node.images.reference import DOCKER

TIMEOUT_S = 2.0
EXPORT_TIMEOUT_S = 600.0  # without a byte of an archive: a large one is collected before it is sent
SILENCE_S = 30.0
CHUNK_BYTES = 1 << 20
UNIX = "unix://"


class Engine(Protocol):
    path: Path  # of its socket

    def identify(self, reference: str) -> str:
        """The id that it has for the name; empty when it has no such image, or does not answer."""

    def export(self, reference: str, target: Path) -> None:
        """As an archive. Raises PullFailed."""


class Docker:
    """Or Podman."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._again_s = 0.0

    def identify(self, reference: str) -> str:
        """The id that it has for the name; empty when it has no such image, or does not answer."""
        if time.monotonic() < self._again_s:
            return ""
        try:
            document = json.loads(b"".join(self._get(reference, "json", TIMEOUT_S)))
            return str(document["Id"])
        except (PullFailed, FileNotFoundError):
            return ""
        except (OSError, http.client.HTTPException, ValueError, KeyError, TypeError):
            self._again_s = time.monotonic() + SILENCE_S
            return ""

    def export(self, reference: str, target: Path) -> None:
        """As an archive. Raises PullFailed."""
        try:
            with target.open("wb") as file:
                for piece in self._get(reference, "get", EXPORT_TIMEOUT_S):
                    file.write(piece)
        except (OSError, http.client.HTTPException) as error:
            raise PullFailed(f"the engine at {self.path} does not give the image: {error}") from error

    def _get(self, reference: str, what: str, timeout_s: float) -> Iterator[bytes]:
        for name in _names(reference):
            with closing(_Connection(self.path, timeout_s)) as connection:
                connection.request("GET", f"/images/{quote(name)}/{what}")
                answer = connection.getresponse()
                if answer.status == http.client.OK:
                    while data := answer.read(CHUNK_BYTES):
                        yield data
                    return
        raise PullFailed(f"the engine at {self.path} has no such image ({answer.status})")


def _names(reference: str) -> list[str]:
    """What `podman build -t shop:dev` makes is called `localhost/shop:dev` there."""
    short = reference.removeprefix(f"{DOCKER}/")
    return [reference] if short == reference else [reference, f"localhost/{short.removeprefix('library/')}"]


class _Connection(http.client.HTTPConnection):
    def __init__(self, path: Path, timeout_s: float) -> None:
        super().__init__("localhost", timeout=timeout_s)
        self._path = path

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        self.sock.settimeout(self.timeout)
        self.sock.connect(str(self._path))


def at(path: Path) -> Engine:
    """The engine that listens there."""
    return Containerd(path) if path.name == SOCKET.name else Docker(path)


def of_machine(environment: Mapping[str, Any] = os.environ) -> Sequence[Engine]:
    """Where their sockets usually are; `$DOCKER_HOST` comes first. None of them need exist."""
    home, runtime = Path(environment.get("HOME") or "/"), environment.get("XDG_RUNTIME_DIR")
    places = [
        Path("/var/run/docker.sock"),
        home / ".docker/run/docker.sock",
        home / ".docker/desktop/docker.sock",
    ]
    if runtime:
        places += [Path(runtime, "docker.sock"), Path(runtime, "podman/podman.sock")]
    places.append(Path("/run/podman/podman.sock"))
    chosen = str(environment.get("DOCKER_HOST") or "")
    if chosen.startswith(UNIX):
        places.insert(0, Path(chosen.removeprefix(UNIX)))
    return [at(each) for each in dict.fromkeys([*places, SOCKET])]
