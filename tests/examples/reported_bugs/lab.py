"""Real etcd and an entry's program, for confirming a bug without Balsa.

An entry's `confirm.py` defines `shows_bug(lab) -> bool`. It raises an exception if the program does not even work
without a fault. `gallery.py` runs it in namespaces of its own. So the ports are fixed, and all processes end
with it.
"""

import json
import os
import runpy
import subprocess
import sys
import time
import uuid
from collections.abc import Callable, Sequence
from enum import IntEnum
from pathlib import Path
from typing import Self
from urllib.request import urlopen

from tests.examples.reported_bugs.proxy import Proxy

START_S = 90
RECOVERY_S = 30


class Finding(IntEnum):
    """The exit status. It differs from that of an exception, which decides nothing."""

    SHOWN = 10
    ABSENT = 11


def within(seconds: float, condition: Callable[[], object]) -> bool:
    """Tell whether the condition becomes true in this time."""
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.25)
    return True


class Member:
    """A member of etcd. The program reaches it through `clients`, and the other members through `peers`."""

    def __init__(self, number: int, logs: Path, flags: Sequence[str]) -> None:
        self.name = f"m{number}"
        self.url = f"http://127.0.0.1:{2400 + number}"
        self.clients = Proxy(2410 + number, 2400 + number)
        self.peers = Proxy(2430 + number, 2420 + number)
        self._peer_url = f"http://127.0.0.1:{2420 + number}"
        self._flags = flags
        self._log = logs / f"etcd-{number}.txt"

    def start(self, members: list[Self]) -> None:
        cluster = ",".join(f"{member.name}={member.peers.url}" for member in members)
        flags = [
            *(f"--name={self.name}", f"--data-dir={os.environ['SCRATCH']}/{self.name}", "--bcrypt-cost=4"),
            *(f"--listen-client-urls={self.url}", f"--advertise-client-urls={self.clients.url}"),
            *(f"--listen-peer-urls={self._peer_url}", f"--initial-advertise-peer-urls={self.peers.url}"),
            f"--initial-cluster={cluster}",
        ]
        with self._log.open("a") as log:
            self.process = subprocess.Popen(["etcd", *flags, *self._flags], stderr=log)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


class Lab:
    def __init__(self, program: str, logs: Path) -> None:
        self._program = program
        self._logs = logs
        self.members: list[Member] = []
        # The lab's own requests go to these members, and bypass the proxies.
        self.reachable: list[Member] = []

    def start_etcd(self, size: int = 1, flags: Sequence[str] = ()) -> Member:
        """Start a cluster, and return its first member."""
        self.members = [Member(number, self._logs, flags) for number in range(1, size + 1)]
        self.reachable = list(self.members)
        for member in self.members:
            member.start(self.members)
        self.await_etcd()
        return self.members[0]

    def await_etcd(self) -> None:
        assert within(START_S, lambda: self._etcdctl("endpoint", "health").returncode == 0), (
            "etcd is unhealthy"
        )

    def leader(self) -> Member:
        statuses = [row["Status"] for row in json.loads(self.etcdctl("endpoint", "status", "-w", "json"))]
        leads = [status["leader"] == status["header"]["member_id"] for status in statuses]
        return self.reachable[leads.index(True)]

    def partition(self, member: Member) -> None:
        """Cut a member off from its peers, but not from its clients."""
        self.reachable.remove(member)
        member.peers.cut()
        for other in self.reachable:
            other.peers.cut(member.peers.url.encode())  # A member's requests name its URL in a header.
        self.await_etcd()

    def start_program(self, replica: int | None = None) -> subprocess.Popen[bytes]:
        endpoints = ",".join(member.clients.url for member in self.members)
        environment = {**os.environ, "ETCD_ENDPOINTS": endpoints}
        if replica is not None:
            environment["BALSA_REPLICA"] = str(replica)
        with self._log(replica).open("a") as log:
            return subprocess.Popen([self._program], env=environment, stdout=log, stderr=log)

    def output(self, replica: int | None = None) -> str:
        return self._log(replica).read_text()

    def _log(self, replica: int | None) -> Path:
        return self._logs / f"program-{replica or 1}.txt"

    def ask(self, path: str = "/", replica: int = 0, timeout_s: float = 10) -> str | None:
        """Return the program's answer to a GET, or None if that fails. Replica N listens on port 8080 + N."""
        try:
            with urlopen(f"http://127.0.0.1:{8080 + replica}{path}", timeout=timeout_s) as response:
                return response.read().decode()
        except OSError:
            return None

    def await_program(self, replica: int = 0) -> None:
        assert within(START_S, lambda: self.ask("/", replica) is not None), "the program does not answer"

    def shows(self, text: str, seconds: float = RECOVERY_S) -> bool:
        """Tell whether the program's answer contains the text within this time."""
        is_shown = within(seconds, lambda: text in (self.ask() or ""))
        print(f"the program {'shows' if is_shown else 'does not show'} {text}")
        return is_shown

    def delivers(self, key: str, template: str = "%s") -> bool:
        """Write a new value, and tell whether the program comes to show it."""
        value = uuid.uuid4().hex
        self.etcdctl("put", key, template % value)
        return self.shows(value)

    def keys(self, prefix: str) -> list[str]:
        return self.etcdctl("get", "--prefix", "--keys-only", prefix).split()

    def compact(self) -> None:
        """Advance the revision, and discard all history."""
        for _ in range(3):
            revision = json.loads(self.etcdctl("put", "unrelated", "", "-w", "json"))["header"]["revision"]
        self.etcdctl("compact", "--physical", str(revision))

    def etcdctl(self, *words: str) -> str:
        done = self._etcdctl(*words)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def _etcdctl(self, *words: str) -> subprocess.CompletedProcess[str]:
        endpoints = ",".join(member.url for member in self.reachable)
        command = ["etcdctl", f"--endpoints={endpoints}", *words]
        return subprocess.run(command, capture_output=True, text=True, check=False)


if __name__ == "__main__":
    script, function, program, logs = sys.argv[1:]
    is_shown = runpy.run_path(script)[function](Lab(program, Path(logs)))
    sys.exit(Finding.SHOWN if is_shown else Finding.ABSENT)
