"""The keeper of a temporary etcd leaves no process and no directory behind. Its members here are shell scripts."""

import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from balsa_base.program import process_table
from balsa_tools.bench import etcd_keeper
from tests.support.waiting import until

# As a wrapper script does, this member runs the real program as its child. It prints the PID of that child.
WRAPPER = json.dumps(["store-1", "sh", "-c", "sleep 600 & echo $!; wait"])


def has_exited(pid):
    return process_table.state(int(pid)) in ("", "Z")


def children(directory, count):
    log = directory / "store-1.log"
    return until(
        lambda: log.read_text().split(), "the members' output", wanted=lambda pids: len(pids) == count
    )


def test_a_member_is_killed_with_its_children_when_it_is_replaced_or_the_input_ends(
    tmp_path, monkeypatch, capsys
):
    def requests():
        assert json.loads(capsys.readouterr().out) == str(tmp_path)
        yield WRAPPER
        first, [child] = capsys.readouterr().out, children(tmp_path, 1)
        assert os.getpgid(int(child)) == int(first)
        yield WRAPPER
        assert has_exited(first)
        until(lambda: has_exited(child), "the end of the first child")
        assert not has_exited(children(tmp_path, 2)[1])

    monkeypatch.setattr(sys, "stdin", requests())
    etcd_keeper._serve(tmp_path)
    assert has_exited(capsys.readouterr().out)
    until(lambda: has_exited(children(tmp_path, 2)[1]), "the end of the second child")


def test_a_member_that_cannot_start_ends_the_others(tmp_path, monkeypatch, capsys):
    commands = [["store-1", "sleep", "600"], ["store-2", str(tmp_path / "missing")]]
    monkeypatch.setattr(sys, "stdin", map(json.dumps, commands))
    with pytest.raises(FileNotFoundError):
        etcd_keeper._serve(tmp_path)
    assert has_exited(capsys.readouterr().out.splitlines()[1])


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
def test_a_signal_to_the_keeper_ends_its_members(tmp_path, number):
    command = [sys.executable, "-I", etcd_keeper.__file__, str(tmp_path)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as keeper:
        directory = Path(json.loads(keeper.stdout.readline()))
        assert directory.parent == tmp_path
        print(json.dumps(["store-1", "sleep", "600"]), file=keeper.stdin, flush=True)
        member = keeper.stdout.readline()
        assert not has_exited(member)
        keeper.send_signal(number)
        keeper.wait()
    until(lambda: has_exited(member), "the end of the member")
    assert directory.exists() == (number == signal.SIGKILL)
