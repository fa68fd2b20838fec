"""Runs a temporary cluster of the installed etcd for `balsa bench --with-etcd`.

Like Balsa's store, the members require certificates from clients and peers, and sync each write. Their data is on
the same disk as that of Balsa's temporary clusters. `etcd_keeper` removes the cluster however this process ends.

The project's benchmarks and tests start their etcd clusters in the same way, and also Balsa's members beside them.
"""

import json
import os
import re
import shutil
import signal
import ssl
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from http import HTTPStatus
from pathlib import Path

from balsa_base.program import process_table
from balsa_base.program.waiting import Polls
from balsa_certs.ca import CertificateAuthority
from balsa_certs.tls import client_context
from balsa_launcher import client
from balsa_launcher.errors import ClusterError
from balsa_launcher.state.ports import free_ports
from balsa_tools.bench.plan import BadUsage
from balsa_tools.chaos.results.elections import Election

_KEEPER = Path(__file__).with_name("etcd_keeper.py")
_VERSION_TIMEOUT_S = 20.0
_START_TIMEOUT_S = 60.0
_HEALTH_TIMEOUT_S = 2.0
_POLL_S = 0.1
_MAX_LOG_CHARS = 400
_HTTP_FLAG = "--listen-client-http-urls"
_VERSION = re.compile(r"^etcd Version: (\d[\w.+-]*)", re.MULTILINE)
_COMMIT = re.compile(r"^Git SHA: ([0-9a-f]{7,40})$", re.MULTILINE)
_ELECTED = re.compile(r'"ts":"([^"]+)".* became leader at term (\d+)')
_HOW_TO_INSTALL = (
    "Install it with `sudo apt install etcd-server` on Debian or Ubuntu, or download a release from "
    "https://github.com/etcd-io/etcd/releases and add its directory to PATH"
)


@dataclass(frozen=True, slots=True)
class Program:
    path: str
    version: str
    has_http_port: bool = True
    commit: str | None = None
    arguments: Sequence[str] = ("--logger=zap",)  # `elections` reads this format of the log.

    def http_flags(self, url: str) -> list[str]:
        """Return the flags that move HTTP to `url`, if this version has them.

        If gRPC and HTTP share a TLS port, etcd serves gRPC through Go's HTTP server, which nearly halves its
        concurrent reads. etcd's makers recommend a separate port.
        """
        return [f"{_HTTP_FLAG}={url}"] if self.has_http_port else []

    def handicaps(self) -> list[str]:
        """Describe what keeps this version from running at etcd's full speed."""
        if self.has_http_port:
            return []
        return [
            f"etcd {self.version} lacks {_HTTP_FLAG}, so it serves gRPC and HTTP on one TLS port. That makes it "
            "slower under concurrent load. For a fair comparison, install etcd 3.4.25, 3.5.8 or later."
        ]


def find_program(name: str = "etcd") -> Program:
    """Find etcd on the PATH, and ask it for its version and its flags. Raises BadUsage."""
    if (found := shutil.which(name)) is None:
        raise BadUsage(f"--with-etcd needs the program etcd, which is not on the PATH. {_HOW_TO_INSTALL}")
    path = str(Path(found).absolute())
    if (version := _VERSION.search(answer := ask(path, "--version"))) is None:
        raise BadUsage(f"`{path} --version` does not print a version of etcd. {_HOW_TO_INSTALL}")
    if "Balsa" in answer:
        raise BadUsage(
            f"{path} is Balsa's store under the name etcd, so there is nothing to compare. "
            "Put the directory of the real etcd first on the PATH."
        )
    commit = _COMMIT.search(answer)
    return Program(path, version[1], _HTTP_FLAG in ask(path, "--help"), commit and commit[1])


def ask(path: str, flag: str) -> str:
    """Return what a program prints for a flag. Raises BadUsage."""
    try:
        return subprocess.run(
            [path, flag],
            env=_environment(),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            timeout=_VERSION_TIMEOUT_S,
            check=False,
        ).stdout.decode(errors="replace")
    except (OSError, subprocess.TimeoutExpired) as error:
        raise BadUsage(f"cannot run {path}: {error}") from error


def _environment() -> dict[str, str]:
    """Return the environment without etcd's settings, which could point a member at a real cluster or its data.
    ETCD_UNSUPPORTED_ARCH stays, because etcd 3.4 does not start on ARM without it."""
    return {
        name: value
        for name, value in os.environ.items()
        if not name.startswith("ETCD_") or name == "ETCD_UNSUPPORTED_ARCH"
    }


def _write_certificates(pki: Path, names: Sequence[str]) -> None:
    """Write a new CA, and certificates for these members and for a client."""
    ca = CertificateAuthority.create("bench")
    ca.write(pki / "ca.crt", pki / "ca.key")
    for name in ("server", *names):
        ca.issue_peer(name, ["127.0.0.1", "localhost"]).write(pki / f"{name}.crt", pki / f"{name}.key")
    ca.issue_client("client").write(pki / "client.crt", pki / "client.key")


class EtcdCluster:
    """The members of a temporary etcd. They have the names of Balsa's members, such as store-1. All calls block."""

    def __init__(
        self, keeper: subprocess.Popen[str], program: Program, flags: Sequence[str], size: int, has_tls: bool
    ) -> None:
        self._keeper = keeper
        self.program = program
        self.flags = flags
        self._has_tls = has_tls
        self.directory = Path(json.loads(self._read_answer()))
        names = [f"store-{number}" for number in range(1, size + 1)]
        scheme = "https" if has_tls else "http"
        urls = [f"{scheme}://127.0.0.1:{port}" for port in free_ports(3 * size)]
        self.urls = dict(zip(names, urls[:size], strict=True))
        self._peer_urls = dict(zip(names, urls[size : 2 * size], strict=True))
        self.http_urls = (
            dict(zip(names, urls[2 * size :], strict=True)) if program.has_http_port else self.urls
        )
        self._pids: dict[str, int] = {}
        pki = self.directory
        # The load generator sends this function to its processes, so it must not refer to the cluster.
        self.client_context = partial(client_context, pki / "ca.crt", pki / "client.crt", pki / "client.key")

    def pids(self) -> dict[str, int]:
        """Return the PIDs of the members that are running."""
        return {name: pid for name, pid in self._pids.items() if process_table.state(pid) not in ("", "Z")}

    def member_flags(self, name: str) -> list[str]:
        """Return the flags with a member's name, directory, addresses and certificates."""
        flags = [
            f"--name={name}",
            f"--data-dir={self.directory / name}",
            f"--listen-client-urls={self.urls[name]}",
            f"--advertise-client-urls={self.urls[name]}",
            f"--listen-peer-urls={self._peer_urls[name]}",
            f"--initial-advertise-peer-urls={self._peer_urls[name]}",
            f"--initial-cluster={','.join(map('='.join, self._peer_urls.items()))}",
            *self.program.http_flags(self.http_urls[name]),
        ]
        if self._has_tls:
            for prefix, certificate in (("", "server"), ("peer-", name)):
                flags += [
                    f"--{prefix}cert-file={self.directory / certificate}.crt",
                    f"--{prefix}key-file={self.directory / certificate}.key",
                    f"--{prefix}trusted-ca-file={self.directory}/ca.crt",
                    f"--{prefix}client-cert-auth=true",
                ]
        return flags

    def start(self, name: str) -> None:
        """Start or restart a member. Raises ClusterError."""
        command = [self.program.path, *self.program.arguments, *self.flags, *self.member_flags(name)]
        with suppress(BrokenPipeError):  # Reading the answer reports that the keeper has exited.
            print(json.dumps([name, *command]), file=self._keeper.stdin, flush=True)
        self._pids[name] = int(self._read_answer())

    def send(self, name: str, number: signal.Signals) -> None:
        with suppress(ProcessLookupError):
            os.killpg(self._pids[name], number)

    def wait_until_healthy(self, is_interrupted: Callable[[], bool] = lambda: False) -> str | None:
        """Wait until every member is healthy. Return None, or what is wrong if a member exits or the time is up."""
        context = self.client_context()
        problem = None
        for _ in Polls(_START_TIMEOUT_S, _POLL_S):
            if exited := self.urls.keys() - self.pids().keys():
                return f"{min(exited)} has exited: {self._last_words(min(exited))}"
            unhealthy = (name for name, url in self.http_urls.items() if not _is_healthy(url, context))
            problem = next((f"{name} is not healthy: {self._last_words(name)}" for name in unhealthy), None)
            if not problem or is_interrupted():
                return None
        return problem

    def elections(self, began: float, seconds: float) -> list[Election]:
        """List the elections within `seconds` of the Unix time `began`."""
        found = []
        for name in self.urls:
            for at, term in _ELECTED.findall(self._log(name)):
                with suppress(ValueError):
                    at_s = round(datetime.fromisoformat(at).timestamp() - began, 3)
                    found += [Election(at_s, int(term), name)] if 0 <= at_s <= seconds else []
        return sorted(found, key=lambda election: election.at_s)

    def _log(self, name: str) -> str:
        return (self.directory / f"{name}.log").read_text(errors="replace")

    def _last_words(self, name: str) -> str:
        """Return the last line of a member's log, or the first line if etcd has rejected a flag."""
        lines = self._log(name).strip().splitlines() or ["its log is empty"]
        return lines[0 if "flag" in lines[0] else -1][:_MAX_LOG_CHARS]

    def _read_answer(self) -> str:
        assert self._keeper.stdout is not None
        if answer := self._keeper.stdout.readline():
            return answer
        reason = self._keeper.communicate()[1].strip().rpartition("\n")[2]
        raise ClusterError(f"cannot start etcd: {reason or 'the process that keeps it has exited'}")


def _is_healthy(url: str, context: ssl.SSLContext) -> bool:
    with suppress(*client.FAILURES):
        status, _ = client.request("GET", f"{url}/health", context, timeout_s=_HEALTH_TIMEOUT_S)
        return status == HTTPStatus.OK
    return False


@contextmanager
def running(
    program: Program,
    size: int,
    flags: Sequence[str],
    parent: Path,
    is_interrupted: Callable[[], bool] = lambda: False,
    *,
    has_tls: bool = True,
) -> Iterator[EtcdCluster]:
    """Start a cluster in a new directory in `parent`, and delete it when the block ends. Raises ClusterError."""
    with prepared(program, size, flags, parent, has_tls=has_tls) as cluster:
        for name in cluster.urls:
            cluster.start(name)
        if problem := cluster.wait_until_healthy(is_interrupted):
            raise ClusterError(f"etcd {program.version} does not start: {problem}")
        yield cluster


@contextmanager
def prepared(
    program: Program, size: int, flags: Sequence[str], parent: Path, *, has_tls: bool = True
) -> Iterator[EtcdCluster]:
    """Do the same as `running`, but leave it to the caller to start the members."""
    keeper = subprocess.Popen(
        [sys.executable, "-I", str(_KEEPER), str(parent)],
        env=_environment(),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    )
    cluster = None
    try:
        cluster = EtcdCluster(keeper, program, flags, size, has_tls)
        _write_certificates(cluster.directory, list(cluster.urls))
        yield cluster
    finally:
        if keeper.returncode is None:
            keeper.communicate()
        if cluster and keeper.returncode:  # A keeper that was killed has left the directory.
            shutil.rmtree(cluster.directory, ignore_errors=True)
