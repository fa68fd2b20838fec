"""Remembers which of the user's own logins a registry has refused, for all processes that share the image store.
A registry may lock an account after a few failed logins, and then refuse its public images too.

A record holds until the login changes, or until `docker login` or `podman login` rewrites its file. A pod's own
Secret is never recorded, because Kubernetes sends that again with every pull.
"""

import hashlib
from collections.abc import Collection
from contextlib import AbstractAsyncContextManager, nullcontext, suppress
from enum import StrEnum
from pathlib import Path

from balsa_certs.files import write_atomic
from balsa_node.images import credentials
from balsa_node.images.concurrency import locked
from balsa_node.images.credentials import Credentials

MAX_RECORDS = 100  # The oldest records beyond this are forgotten.


class Standing(StrEnum):
    GOOD = "good"
    DOUBTED = (
        "doubted"  # The refusal may have had another reason, so the login is sent only where one is needed.
    )
    REFUSED = "refused"


class Refusals:
    def __init__(self, directory: Path, of_pod: Collection[str] = ()) -> None:
        """Open the records in an existing directory. `of_pod` has the fingerprints of the pod's own logins."""
        self._directory = directory
        self._of_pod = of_pod

    def standing(self, host: str, login: Credentials) -> Standing:
        if login.fingerprint not in self._of_pod:
            with suppress(OSError, ValueError):
                standing, version = self._record_of(host, login).read_text().split()
                if version == credentials.version_of_files():
                    return Standing(standing)
        return Standing.GOOD

    def record(self, host: str, login: Credentials, standing: Standing) -> None:
        if login.fingerprint in self._of_pod:
            return
        with suppress(OSError):  # Without the record, the next pull only sends the login again.
            if standing is Standing.GOOD:
                self._record_of(host, login).unlink(missing_ok=True)
                return
            write_atomic(
                self._record_of(host, login), f"{standing} {credentials.version_of_files()}".encode()
            )
            records = sorted(self._directory.glob("*.login"), key=lambda path: path.stat().st_mtime_ns)
            for path in records[:-MAX_RECORDS]:
                path.unlink()

    def turn(self, host: str, login: Credentials) -> AbstractAsyncContextManager[None]:
        """Keep other pulls from sending a login to this host, until the answer to this one is recorded."""
        if login.fingerprint in self._of_pod:
            return nullcontext()
        return locked(self._directory / f"{_name(host)}.lock")

    def _record_of(self, host: str, login: Credentials) -> Path:
        return self._directory / f"{_name(f'{host} {login.fingerprint}')}.login"


def _name(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()
