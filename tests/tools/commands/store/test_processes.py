"""The commands that run under `balsa store lock` and `watch`, as real processes."""

import os
import pty
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.etcd import Etcd
from tests.support.waiting import until

pytestmark = pytest.mark.integration


@pytest.fixture(scope="module")
def etcd(tmp_path_factory):
    with Etcd(tmp_path_factory.mktemp("etcd"), tls=False) as running:
        yield running


def balsa(etcd, *words, prefix=(), **options):
    command = [*prefix, Path(sys.executable).with_name("balsa"), "store", "--endpoints", etcd.urls[0], *words]
    return subprocess.Popen(
        command, text=True, **{"stdin": subprocess.PIPE, "stdout": subprocess.PIPE} | options
    )


def test_the_lock_is_held_until_a_process_in_the_background_has_ended(etcd):
    script = "exec 3<&0; sh -c 'read line <&3; echo $line' & echo $$; exit 7"
    with balsa(etcd, "lock", "l", "--", "sh", "-c", script, stderr=subprocess.PIPE) as holder:
        assert "until its background processes exit" in holder.stderr.readline()
        shell = Path("/proc", holder.stdout.readline().strip())
        until(lambda: not shell.exists())
        assert etcd.ctl("get", "--prefix", "l/")
        assert holder.communicate("still running\n")[0] == "still running\n"
    assert holder.returncode == 7
    assert not etcd.ctl("get", "--prefix", "l/")


def test_a_daemon_outlives_the_lock(etcd):
    script = "exec 3<&0; setsid sh -c 'read line <&3; echo $line' & exit 7"
    with balsa(etcd, "lock", "l", "--", "sh", "-c", script) as holder:
        assert holder.wait() == 7
        assert not etcd.ctl("get", "--prefix", "l/")
        assert holder.communicate("still running\n")[0] == "still running\n"


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT, signal.SIGHUP, None], ids=str)
def test_a_signal_or_the_loss_of_the_lock_stops_every_process(etcd, number):
    script = "setsid sh -c 'echo $$; read line'; true"
    with balsa(etcd, "lock", "l", "--", "sh", "-c", script, prefix=["env", "--default-signal"]) as holder:
        worker = Path("/proc", holder.stdout.readline().strip())
        if number:
            holder.send_signal(number)
        else:
            etcd.ctl("del", "--prefix", "l/")
        assert holder.wait() == (128 + number if number else 1)
        assert not worker.exists()


def test_the_lock_outlasts_a_command_that_ignores_signals(etcd):
    script = "trap 'echo ignored' TERM; echo ready; while :; do read line; done"
    with balsa(etcd, "lock", "l", "--", "sh", "-c", script) as holder:
        for expected in ("ready\n", "ignored\n"):
            assert holder.stdout.readline() == expected
            holder.terminate()
        assert etcd.ctl("get", "--prefix", "l/")
        assert holder.wait() == 128 + signal.SIGTERM


def test_a_command_can_read_from_the_terminal(etcd):
    keyboard, terminal = pty.openpty()
    words = ["lock", "l", "--", "head", "-n1", "/dev/tty"]
    with balsa(etcd, *words, prefix=["setsid", "--ctty"], stdin=terminal) as holder:
        os.write(keyboard, b"typed\n")
        output = holder.stdout.read()
    os.close(terminal)
    os.close(keyboard)
    assert output == "typed\n"


def test_a_watch_runs_its_command_and_ends_when_its_reader_leaves(etcd):
    etcd.ctl("put", "w", "1")
    with balsa(etcd, "watch", "w", "--rev=1", "--", "printenv", "ETCD_WATCH_VALUE") as watching:
        assert [watching.stdout.readline() for _ in range(4)] == ["PUT\n", "w\n", "1\n", '"1"\n']
        watching.stdout.close()
        etcd.ctl("put", "w", "2")
        assert watching.wait() == 128 + signal.SIGPIPE


def test_the_keys_of_a_kubernetes_in_another_store_are_guarded(etcd):
    for expected in (0, 1):
        with balsa(etcd, "put", "/registry/namespaces/default", "{}") as writing:
            assert writing.wait() == expected


@pytest.mark.parametrize("words", [("lock", "l"), ("watch", "descriptors", "--rev=1")], ids=["lock", "watch"])
def test_a_command_inherits_the_open_files_of_the_shell(etcd, tmp_path, words):
    etcd.ctl("put", "descriptors", "1")
    with (tmp_path / "log").open("w+") as log:
        script = f"echo written >&{log.fileno()}; exit 1"
        balsa(etcd, *words, "--", "bash", "-c", script, pass_fds=[log.fileno()]).communicate()
    assert (tmp_path / "log").read_text() == "written\n"


def test_the_connection_flags_of_etcdctl_are_accepted(etcd):
    port = etcd.urls[0].rpartition(":")[2]
    flags = ["--dial-timeout=3s", "--keepalive-time", "1s", "--debug", "--insecure-transport=true"]
    program = [Path(sys.executable).with_name("balsa"), "store", f"--endpoints=:{port}"]
    assert subprocess.check_output([*program, *flags, "put", "k", "v"], text=True) == "OK\n"
    assert subprocess.run([*program, "status", *flags[:-1]], check=False).returncode == 0
    with_tls = [*program, "--insecure-transport=false", "--command-timeout=1s", "get", "k"]
    assert subprocess.run(with_tls, check=False).returncode == 1
