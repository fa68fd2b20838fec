"""The lines of a start, on a terminal."""

import io

import pytest

from balsa_launcher.lifecycle.progress import Progress, error_line
from tests.support.tables import text


class Terminal(io.StringIO):
    def isatty(self):
        return True


def shown(out, virtual_time):
    progress = Progress(out, 1000)
    for seconds in (0.35, 1.1):
        virtual_time.sleep(seconds)
        progress.waiting("store")
    progress.done("store")
    progress.warn("late")
    return out.getvalue().replace("\r\x1b[K", "<clear>").replace("\x1b", "^").replace(" " * 20, "")


@pytest.fixture(autouse=True)
def terminal(monkeypatch):
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.delenv("NO_COLOR", raising=False)


def test_with_colours(virtual_time):
    assert shown(Terminal(), virtual_time) == text("""
        <clear>  ^[2m⠸ store    0.4 s^[0m<clear>  ^[2m⠼ store    1.5 s^[0m<clear>  ^[32m✓^[0m store    1.5 s
        <clear>  ^[33m!^[0m late
    """)
    assert error_line(Terminal(), "no") == "\x1b[31mbalsa:\x1b[0m no"


def test_without_colours(virtual_time, monkeypatch):
    monkeypatch.setenv("NO_COLOR", "1")
    assert shown(Terminal(), virtual_time) == text("""
        <clear>  ⠸ store    0.4 s<clear>  ⠼ store    1.5 s<clear>  ✓ store    1.5 s
        <clear>  ! late
    """)
    assert error_line(Terminal(), "no") == "balsa: no"


def test_a_dumb_terminal_is_as_a_file(virtual_time, monkeypatch):
    monkeypatch.setenv("TERM", "dumb")
    assert shown(Terminal(), virtual_time) == ("  ✓ store    1.5 s\n  ! late\n")
