import runpy

from tests.examples.reported_bugs.entries import HERE
from tests.examples.reported_bugs.lab import Lab

KEY = "/service/demo/config"

ignores_a_cancelled_watch = runpy.run_path(HERE / "patroni-ignores-a-cancelled-watch/confirm.py")["shows_bug"]


def shows_bug(lab: Lab) -> bool:
    """The leader is cut off, the others go on, and then the program can reach only the old leader."""
    lab.start_etcd(3)
    lab.etcdctl("put", KEY, '{"note": "old"}')
    lab.start_program()
    lab.await_program()
    assert lab.shows("old")
    stale = lab.leader()
    stale.clients.cut()
    lab.partition(stale)
    assert lab.delivers(KEY, '{"note": "%s"}')
    stale.clients.heal()
    for member in lab.reachable:
        member.clients.cut()
    return lab.shows("old", 60)
