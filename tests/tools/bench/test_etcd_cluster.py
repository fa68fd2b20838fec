"""A temporary etcd with the real keeper. A shell script stands in for etcd, and the health checks are simulated."""

import shutil
import signal
import sys
from pathlib import Path

import pytest

from balsa_base.program import process_table
from balsa_launcher import client
from balsa_launcher.errors import ClusterError
from balsa_tools.bench import etcd_cluster
from balsa_tools.bench.plan import BadUsage
from balsa_tools.chaos.results.elections import Election
from tests.support.waiting import until

REPORT = 'printf "%s\\n" "$@" "wal=$ETCD_WAL_DIR" "arch=$ETCD_UNSUPPORTED_ARCH" started; exec sleep 600'


class StandIn:
    """`health` is the HTTP status of every member, or None if no member listens."""

    def __init__(self, directory):
        self.path = directory / "stand-in"
        self.parent = directory / "clusters"
        self.health = 200
        self.parent.mkdir()

    def install(self, script):
        self.path.write_text(f"#!/bin/sh\n{script}\n")
        self.path.chmod(0o755)

    def running(self, size, *flags, is_interrupted=lambda: False):
        program = etcd_cluster.Program(str(self.path), "3.5.0")
        return etcd_cluster.running(program, size, flags, self.parent, is_interrupted)

    def request(self, method, url, _context, **_):
        if self.health is None:
            raise ConnectionRefusedError
        return self.health if method == "GET" and url.endswith("/health") else 404, b""


@pytest.fixture
def etcd(tmp_path, monkeypatch):
    made = StandIn(tmp_path)
    made.install(REPORT)
    monkeypatch.setattr(client, "request", made.request)
    monkeypatch.setattr(shutil, "which", {"etcd": str(made.path)}.get)
    return made


def reported(cluster, name):
    """Wait until a member has started, and return its flags and variables."""
    log = cluster.directory / f"{name}.log"
    lines = until(lambda: log.read_text().splitlines(), f"{name}'s log", wanted=lambda it: "started" in it)
    return dict(line.split("=", 1) for line in lines if "=" in line)


def test_the_program_is_asked_for_its_version(etcd):
    etcd.install('[ "$1" = --version ] && printf "a warning\\netcd Version: 3.6.0-rc.1\\nGit SHA: 1a2b\\n"')
    assert etcd_cluster.find_program().version == "3.6.0-rc.1"


def test_http_gets_a_port_of_its_own_if_the_help_shows_the_flag(etcd):
    etcd.install(
        '[ "$1" = --version ] && echo "etcd Version: 3.7.1" || echo "  --listen-client-http-urls" >&2'
    )
    program = etcd_cluster.find_program()
    assert program.http_flags("https://127.0.0.1:1") == ["--listen-client-http-urls=https://127.0.0.1:1"]
    assert program.handicaps() == []


def test_a_version_without_that_flag_is_reported_as_slower(etcd):
    etcd.install('[ "$1" = --version ] && echo "etcd Version: 3.4.23" || echo "  --listen-client-urls" >&2')
    program = etcd_cluster.find_program()
    assert program.http_flags("https://127.0.0.1:1") == []
    assert "etcd 3.4.23 lacks --listen-client-http-urls" in program.handicaps()[0]


def test_a_missing_or_wrong_program_is_a_usage_error(etcd, monkeypatch):
    etcd.install("echo 'etcdctl version: 3.5.0'")
    with pytest.raises(BadUsage, match="does not print a version of etcd"):
        etcd_cluster.find_program()
    etcd.path.chmod(0o644)
    with pytest.raises(BadUsage, match="cannot run"):
        etcd_cluster.find_program()
    monkeypatch.setattr(shutil, "which", lambda _: None)
    with pytest.raises(BadUsage, match="not on the PATH"):
        etcd_cluster.find_program()


def test_a_link_to_balsa_is_not_taken_for_etcd(etcd):
    etcd.install(f'exec {sys.executable} -P -m balsa_cluster store "$@"')
    with pytest.raises(BadUsage, match="is Balsa's store under the name etcd"):
        etcd_cluster.find_program()


def test_the_members_form_one_cluster_that_requires_certificates_and_is_removed(etcd, monkeypatch):
    monkeypatch.setenv("ETCD_WAL_DIR", "/of/a/real/cluster")
    monkeypatch.setenv("ETCD_UNSUPPORTED_ARCH", "arm64")
    with etcd.running(3, "--election-timeout=500") as cluster:
        members = {name: reported(cluster, name) for name in cluster.urls}
        pids = cluster.pids()
        assert list(pids) == ["store-1", "store-2", "store-3"]
        peers = {name: flags["--listen-peer-urls"] for name, flags in members.items()}
        assert len({*peers.values(), *cluster.urls.values(), *cluster.http_urls.values()}) == 9
        for name, flags in members.items():
            expected = {
                "--name": name,
                "--data-dir": str(cluster.directory / name),
                "--listen-client-urls": cluster.urls[name],
                "--listen-client-http-urls": cluster.http_urls[name],
                "--initial-cluster": ",".join(f"{peer}={url}" for peer, url in peers.items()),
                "--client-cert-auth": "true",
                "--peer-client-cert-auth": "true",
                "--election-timeout": "500",
                "wal": "",
                "arch": "arm64",
            }
            assert {flag: flags.get(flag) for flag in expected} == expected
            files = [Path(value) for flag, value in flags.items() if flag.endswith("-file")]
            assert [path.is_file() for path in files] == [True] * 6
    assert [process_table.state(pid) for pid in pids.values()] == [""] * 3
    assert list(etcd.parent.iterdir()) == []


def test_a_killed_member_is_reported_until_it_is_started_again(etcd):
    with etcd.running(2) as cluster:
        reported(cluster, "store-2")
        cluster.send("store-2", signal.SIGKILL)
        until(lambda: list(cluster.pids()) == ["store-1"], "the end of store-2")
        assert cluster.wait_until_healthy() == "store-2 has exited: started"
        cluster.start("store-2")
        assert cluster.wait_until_healthy() is None


@pytest.mark.parametrize(
    ("script", "reason"),
    [
        ("echo starting; echo no space left >&2", "no space left"),
        ("echo flag provided but not defined; echo Usage", "flag provided but not defined"),
        ("exit 1", "its log is empty"),
    ],
)
def test_a_member_that_exits_is_reported_with_its_reason(etcd, script, reason):
    etcd.install(script)
    etcd.health = None
    with pytest.raises(ClusterError) as raised, etcd.running(1):
        pass
    assert str(raised.value) == f"etcd 3.5.0 does not start: store-1 has exited: {reason}"
    assert list(etcd.parent.iterdir()) == []


def test_an_unhealthy_member_fails_the_start_unless_the_user_interrupts(etcd, monkeypatch):
    monkeypatch.setattr(etcd_cluster, "Polls", lambda *_: range(2))
    etcd.health = 503
    with pytest.raises(ClusterError, match="store-1 is not healthy"), etcd.running(1):
        pass
    with etcd.running(1, is_interrupted=lambda: True) as cluster:
        assert list(cluster.pids()) == ["store-1"]


def test_a_failure_of_the_keeper_is_reported(etcd):
    etcd.path.unlink()
    with pytest.raises(ClusterError, match=r"cannot start etcd: .*No such file"), etcd.running(1):
        pass
    assert list(etcd.parent.iterdir()) == []


def test_the_directory_of_a_killed_keeper_is_removed(etcd):
    with etcd.running(1) as cluster:
        cluster._keeper.kill()
    assert list(etcd.parent.iterdir()) == []


def test_the_elections_of_a_measurement_are_read_from_the_logs(etcd):
    def elected(time, term):
        return f'{{"level":"info","ts":"1970-01-01T{time}","msg":"8e9e became leader at term {term}"}}\n'

    etcd.install("exec sleep 600")
    logs = {
        "store-1": elected("00:00:59.000Z", 2)
        + elected("01:01:07.500+0100", 4)
        + elected("00:01:11.000Z", 5),
        "store-2": elected("damaged", 9) + elected("00:01:02.250Z", 3),
    }
    with etcd.running(2) as cluster:
        for name, text in logs.items():
            (cluster.directory / f"{name}.log").write_text(text)
        assert cluster.elections(60, 10) == [Election(2.25, 3, "store-2"), Election(7.5, 4, "store-1")]
