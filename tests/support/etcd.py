"""Real etcd members on loopback, with TLS."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from pathlib import Path
from urllib.request import Request, urlopen

import pytest

from balsa_certs.ca import CertificateAuthority
from tests.support.ports import free_port
from tests.support.waiting import until


class Etcd:
    def __init__(self, directory: Path, size: int = 1, *, tls: bool = True, program: str = "etcd") -> None:
        if not (shutil.which(program) and shutil.which("etcdctl")):
            pytest.skip("no etcd on this machine")
        self._directory, self._tls, self._user, self._program = directory, tls, [], program
        self.urls = [f"http{'s' * tls}://127.0.0.1:{free_port()}" for _ in range(size)]
        self._peers = [f"http://127.0.0.1:{free_port()}" for _ in range(size)]
        directory.mkdir(parents=True, exist_ok=True)
        authority = CertificateAuthority.create("etcd-ca")
        authority.issue_peer("etcd", ["127.0.0.1"]).write(directory / "etcd.crt", directory / "etcd.key")
        (directory / "ca.crt").write_bytes(authority.cert_pem)
        self.processes = [self.start(number) for number in range(size)]

    def __enter__(self) -> Etcd:
        until(lambda: self.ctl("put", "other", "1", check=False) == "OK\n", "etcd")
        return self

    def __exit__(self, *_: object) -> None:
        for each in self.processes:
            each.kill()
            each.wait()

    def start(self, number: int) -> subprocess.Popen:
        url, peer, here = self.urls[number], self._peers[number], self._directory
        members = ",".join(f"m{at}={each}" for at, each in enumerate(self._peers))
        flags = [
            *(f"--name=m{number}", f"--data-dir={here}/m{number}", f"--initial-cluster={members}"),
            *(f"--listen-client-urls={url}", f"--advertise-client-urls={url}", "--bcrypt-cost=4"),
            *(f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"),
        ]
        if self._tls:
            flags += [f"--cert-file={here}/etcd.crt", f"--key-file={here}/etcd.key"]
            flags.append(f"--trusted-ca-file={here}/ca.crt")
        return subprocess.Popen([self._program, *flags], stderr=subprocess.DEVNULL)

    def flags(self, *, lets_balsa_compact: bool = True) -> list[str]:
        """Return those of `balsa up`. This etcd has another program's key, so a cluster needs that choice."""
        files = {"cafile": "ca.crt", "certfile": "etcd.crt", "keyfile": "etcd.key"} if self._tls else {}
        given = [f"--etcd-{flag}={self._directory / name}" for flag, name in files.items()]
        choice = ["--flag=apiserver=--etcd-compaction-interval=5m"] if lets_balsa_compact else []
        return [f"--etcd-servers={','.join(self.urls)}", *given, *choice]

    def ctl(self, *words: str, check: bool = True) -> str:
        here = self._directory
        files = (
            [f"--cacert={here}/ca.crt", f"--cert={here}/etcd.crt", f"--key={here}/etcd.key"]
            if self._tls
            else []
        )
        command = ["etcdctl", f"--endpoints={','.join(self.urls)}", *files, *self._user, *words]
        environment = {"PATH": os.environ["PATH"], "ETCDCTL_API": "3"}
        return subprocess.run(command, env=environment, capture_output=True, text=True, check=check).stdout

    def leader(self) -> int:
        statuses = [each["Status"] for each in json.loads(self.ctl("endpoint", "status", "-w", "json"))]
        return next(at for at, each in enumerate(statuses) if each["leader"] == each["header"]["member_id"])

    def add_user(self, name: str, password: str, prefix: str) -> None:
        """Enable authentication, with a user that has the permissions that the guide names."""
        for command in (
            "user add root:root", "user grant-role root root", f"user add {name}:{password}", f"role add {name}",
            f"role grant-permission {name} --prefix readwrite {prefix}",
            f"role grant-permission {name} readwrite compact_rev_key",
            f"user grant-role {name} {name}", "auth enable",
        ):  # fmt: skip
            self.ctl(*command.split())
        self._user = ["--user=root:root"]

    def raise_alarm(self) -> None:
        """Raise NOSPACE, as a member does at its quota. It needs `add_user`, and no TLS."""

        def post(path: str, body: dict, **headers: str) -> dict:
            request = Request(f"{self.urls[0]}/v3/{path}", json.dumps(body).encode(), headers)
            with urlopen(request) as answer:
                return json.load(answer)

        login = post("auth/authenticate", {"name": "root", "password": "root"})
        alarm = {"action": "ACTIVATE", "alarm": "NOSPACE", "memberID": login["header"]["member_id"]}
        post("maintenance/alarm", alarm, Authorization=login["token"])
