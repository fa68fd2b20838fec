"""Ending all descendants of the supervisor."""

from __future__ import annotations

import os
from types import SimpleNamespace

from balsa_base.program import process_table

INIT, POD = 2, 3


def test_a_nodes_init_is_not_waited_for_before_its_pods_are_reaped(monkeypatch):
    left = [INIT, POD]

    def waitpid(pid, options):
        if pid == INIT and POD in left:
            assert options & os.WNOHANG, "the kernel would block for ever"
        else:
            left.remove(pid)

    kernel = SimpleNamespace(kill=lambda *_: None, waitpid=waitpid, WNOHANG=os.WNOHANG)
    monkeypatch.setattr(process_table, "os", kernel)
    monkeypatch.setattr(process_table, "descendants", lambda _: list(left))
    process_table.kill_descendants(1)
    assert left == []
