"""`balsa-finder` answers for as long as its cluster runs, and `balsa up` replaces one that is missing."""

import os
import signal
import socket
from contextlib import suppress
from pathlib import Path

import pytest

from balsa_base.program import process_table
from balsa_base.transport import outside_finder
from balsa_launcher.home import Home
from balsa_launcher.supervisor import finder
from balsa_node import linux
from tests.support.waiting import stretched, until


@pytest.fixture
def lock(home):
    with os.fdopen(home.take_lock()) as file:
        home.note_pid(file.fileno())
        yield file


@pytest.fixture
def home(tmp_path):
    (home := Home(tmp_path / "state")).create()
    return home


@pytest.fixture
def pid(home, lock):
    finder.start(home)
    pid = until(lambda: finder._pid(home), "the finder's socket")
    yield pid
    with suppress(ProcessLookupError):
        os.kill(pid, signal.SIGKILL)
    os.waitpid(pid, 0)


@pytest.fixture
def started(monkeypatch):
    """Return the list of clusters for which an ordinary user's `ensure` starts a finder."""
    homes = []
    monkeypatch.setattr(finder, "start", homes.append)
    monkeypatch.setattr(linux, "is_privileged", lambda: False)
    return homes


def ask(home, question):
    with outside_finder.connect(home.finder_socket) as connection:
        connection.settimeout(stretched(30))
        connection.send(question)
        return outside_finder.decode(connection.recv(outside_finder.MAX_ANSWER_BYTES))


def ask_for_own_socket(home):
    with socket.socket() as own:
        return ask(home, outside_finder.QUESTION.pack(os.fstat(own.fileno()).st_ino))


def test_it_names_the_owner_of_a_socket_to_its_user_only(home, pid):
    program = Path("/proc/self/comm").read_text().strip()
    owner = ask_for_own_socket(home)
    assert (owner.program[:15], owner.pid, owner.session) == (program, os.getpid(), os.getsid(0))
    assert home.finder_socket.stat().st_mode & 0o777 == 0o600


def test_bad_and_missing_questions_do_not_stop_it(home, pid):
    with outside_finder.connect(home.finder_socket):
        assert [ask(home, question) for question in (b"?", b"too long", bytes(4))] == [None] * 3
    assert ask_for_own_socket(home).pid == os.getpid()


def test_it_exits_when_the_lock_is_released_even_if_the_lock_file_is_gone(home, lock, pid):
    ask_for_own_socket(home)
    home.lock.unlink()
    assert ask_for_own_socket(home)
    lock.close()
    until(lambda: process_table.state(pid) == "Z", "the finder's exit")


def test_a_paused_one_is_ended(home, pid):
    os.kill(pid, signal.SIGSTOP)
    finder.end(home)
    assert process_table.state(pid) == "Z"


def test_a_paused_one_is_resumed_and_a_dead_one_replaced(home, pid, started, monkeypatch):
    monkeypatch.setattr(Path, "samefile", lambda *_: False)
    os.kill(pid, signal.SIGSTOP)
    finder.ensure(home)
    assert ask_for_own_socket(home)
    assert started == []
    finder.end(home)
    finder.ensure(home)
    assert started == [home]


def test_a_cluster_in_this_user_namespace_gets_none(home, lock, started):
    finder.ensure(home)
    assert started == []


def test_root_starts_none_for_a_users_cluster(home, lock, started, monkeypatch):
    monkeypatch.setattr(Path, "samefile", lambda *_: False)
    monkeypatch.setattr(linux, "is_privileged", lambda: True)
    finder.ensure(home)
    assert started == []
