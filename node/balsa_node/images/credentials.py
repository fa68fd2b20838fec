"""Finds registry credentials in a pod's secrets, in this user's Docker and podman files, and through the credential
helpers that those name. As in kubelet, the best match for a name is tried first.
"""

from __future__ import annotations

import base64
import errno
import hashlib
import json
import os
import shutil
import subprocess
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any

from balsa_base.program.installation import child_command
from balsa_node import linux
from balsa_node.images import docker_context, go_json
from balsa_node.images.documents import HELPER_ANSWER, LOGINS
from balsa_node.images.reference import DOCKER

HELPER_TIMEOUT_S = 10.0
DOCKER_HUB = "https://index.docker.io/v1/"  # the name of docker.io in these files
IS_TOKEN = "<token>"  # noqa: S105 the user name that says so
_SOURCE = "balsa.dev/source"  # a key of a pod's document, which says what Secret it is from
_TROUBLE = "balsa.dev/trouble"  # the key of a document that says why a credential helper has not answered
_NOT_FOUND = "credentials not found"  # how a helper says that it has none for this registry
_MAX_FAILURE_CHARS = 300
Document = Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class Credentials:
    username: str = ""
    password: str = field(default="", repr=False)
    identity_token: str = field(default="", repr=False)
    source: str = field(default="", compare=False)

    @property
    def basic(self) -> str:
        return "Basic " + base64.b64encode(f"{self.username}:{self.password}".encode()).decode()

    @property
    def fingerprint(self) -> str:
        return hashlib.sha256(
            json.dumps([self.username, self.password, self.identity_token]).encode()
        ).hexdigest()

    @property
    def fingerprints(self) -> tuple[str, ...]:
        """Return hashes of these credentials and of the Secret that held them. A later pod with either one
        may use an image that was pulled with them."""
        of_source = [f"secret:{hashlib.sha256(self.source.encode()).hexdigest()}"] if self.source else []
        return self.fingerprint, *of_source


def from_secret(document: Document, metadata: Mapping[str, Any]) -> Document:
    """Return a Docker `config.json` document tagged with the namespace, name and UID of the Secret that holds
    it. A tag that its author has written is removed."""
    coordinates = [metadata.get(each, "") for each in ("namespace", "name", "uid")]
    mark = {_SOURCE: "/".join(coordinates)} if all(coordinates) else {}
    conformed = go_json.conform(dict(document), LOGINS)
    return {key: value for key, value in conformed.items() if key != _SOURCE} | mark


def lookup(documents: Iterable[Document], repository: str) -> list[Credentials]:
    """Return the credentials in Docker `config.json` documents that match an image repository
    (`registry/path`), the most specific first."""
    found: list[tuple[int, Credentials]] = []
    for document in documents:
        for key, entry in _dict_at(document, "auths").items():
            name = _plain(key)
            if _matches_repository(name, repository) and (made := _decode(entry)) is not None:
                found.append((len(name), replace(made, source=str(document.get(_SOURCE, "")))))
    found.sort(key=lambda each: -each[0])
    return list(dict.fromkeys(each for _, each in found))


def fingerprints_in(documents: Iterable[Document]) -> Iterator[str]:
    """Yield the fingerprints of the documents' credentials for any host, since a mirror has its own."""
    for document in documents:
        for login in filter(None, map(_decode, _dict_at(document, "auths").values())):
            yield from replace(login, source=str(document.get(_SOURCE, ""))).fingerprints


def of_user(domain: str, helpers: bool, environment: Mapping[str, str] = os.environ) -> list[Document]:
    """Return the user's registry credential files, with the answers of credential helpers as documents of their
    own. With `helpers`, also ask the helper for all registries (`credsStore`), which may contact others.
    """
    found: list[Document] = []
    for file in _auth_files(environment):
        document = go_json.conform(docker_context.document(file), LOGINS)
        name = _dict_at(document, "credHelpers").get(domain) or (helpers and document.get("credsStore"))
        if name:
            found.append(_ask(f"docker-credential-{name}", domain))
        found.append(document)
    return found


def version_of_files(environment: Mapping[str, str] = os.environ) -> str:
    """Return a word that changes whenever one of the user's registry credential files is written."""
    times_ns = [0]
    for file in _auth_files(environment):
        with suppress(OSError):
            times_ns.append(file.stat().st_mtime_ns)
    return str(sum(times_ns))


def troubles(documents: Iterable[Document]) -> list[str]:
    """Say which credential helpers could not be asked for these documents of `of_user`, and why."""
    return [str(each[_TROUBLE]) for each in documents if _TROUBLE in each]


def _dict_at(document: Document, key: str) -> Document:
    found = document.get(key)
    return found if isinstance(found, dict) else {}


def _auth_files(environment: Mapping[str, str]) -> Iterator[Path]:
    home = Path(environment.get("HOME") or "/")
    yield docker_context.directory(environment) / "config.json"
    if "REGISTRY_AUTH_FILE" in environment:
        yield Path(environment["REGISTRY_AUTH_FILE"])
    if "XDG_RUNTIME_DIR" in environment:
        yield Path(environment["XDG_RUNTIME_DIR"]) / "containers/auth.json"
    yield Path(environment.get("XDG_CONFIG_HOME") or home / ".config") / "containers/auth.json"


def _ask(program: str, domain: str) -> Document:
    """Ask a credential helper. Without a terminal it cannot prompt, and only the text of a failure is quoted."""
    try:
        done = subprocess.run(
            _as_the_user([program, "get"]),
            input=(DOCKER_HUB if domain == DOCKER else domain).encode(),
            capture_output=True,
            timeout=HELPER_TIMEOUT_S,
            check=True,
            start_new_session=True,
        )
        answer = go_json.decode(done.stdout, HELPER_ANSWER)
        name, secret = str(answer["Username"]), str(answer["Secret"])
    except subprocess.TimeoutExpired:
        return {
            _TROUBLE: f"{program} did not answer within {HELPER_TIMEOUT_S:g} s, and may wait to be unlocked"
        }
    except OSError as error:
        # One directory on the PATH that this user may not enter makes every missing program a forbidden one.
        why = error.strerror if shutil.which(program, os.F_OK) else os.strerror(errno.ENOENT)
        return {_TROUBLE: f"{program} cannot be run ({why})"}
    except subprocess.CalledProcessError as error:
        return _failure(program, error)
    except subprocess.SubprocessError, ValueError, KeyError, TypeError:
        return {}  # the helper has no credentials for this registry
    entry = {"identitytoken": secret} if name == IS_TOKEN else {"username": name, "password": secret}
    return {"auths": {domain: entry}}


def _failure(program: str, error: subprocess.CalledProcessError) -> Document:
    """Describe a helper's failure. The protocol has it on standard output, where an answer would be JSON."""
    message = (error.stdout or error.stderr or b"").decode(errors="replace").partition("{")[0]
    if not message.strip() or _NOT_FOUND in message:
        return {}
    return {_TROUBLE: f"{program} has failed: {' '.join(message.split())[:_MAX_FAILURE_CHARS]!a}"}


def _as_the_user(command: list[str]) -> list[str]:
    """Return a command that runs with the IDs that the root of this user namespace has outside. As UID 0, gpg would
    look for another agent than the user's, and D-Bus would refuse it."""
    uid, gid = map(_outside_id, ("uid_map", "gid_map"))
    if not (uid and _is_rootless() and shutil.which(command[0])):
        return command
    return child_command(f"{__name__}:_execute_as", uid, gid, *command, isolated=True)


def _execute_as(uid: str, gid: str, *command: str) -> None:
    with suppress(OSError):
        linux.unshare(linux.CLONE_NEWUSER)
        linux.map_one_user((0, 0), (int(uid), int(gid)))
    os.execvp(command[0], command)


def _is_rootless() -> bool:
    """Tell whether this is a namespace of Balsa's, and not a container whose own root runs the cluster."""
    return os.geteuid() == 0 and Path("/").stat().st_uid != 0


def _outside_id(name: str) -> int:
    ranges = (line.split() for line in Path("/proc/self", name).read_text().splitlines())
    return next((int(outside) for inside, outside, _ in ranges if inside == "0"), 0)


def _decode(entry: Any) -> Credentials | None:
    if not isinstance(entry, dict):
        return None
    username, password = str(entry.get("username") or ""), str(entry.get("password") or "")
    if entry.get("auth"):
        try:
            username, _, password = base64.b64decode(str(entry["auth"])).decode().partition(":")
        except ValueError:
            return None
    made = Credentials(username, password, str(entry.get("identitytoken") or ""))
    return None if made == Credentials() else made


def _plain(key: str) -> str:
    """Normalize a key of `auths` to a host and perhaps a path. `https://index.docker.io/v1/` becomes docker.io."""
    name = key.partition("://")[2] or key
    for ending in ("/v1/", "/v2/", "/v1", "/v2", "/"):
        name = name.removesuffix(ending)
    host, slash, path = name.partition("/")
    return (DOCKER if host in ("index.docker.io", "registry-1.docker.io") else host) + slash + path


def _matches_repository(name: str, repository: str) -> bool:
    host, _, path = name.partition("/")
    domain, _, image = repository.partition("/")
    parts, wanted = host.split("."), domain.split(".")
    if len(parts) != len(wanted) or not all(map(fnmatchcase, wanted, parts)):
        return False
    return not path or image == path or image.startswith(path + "/")
