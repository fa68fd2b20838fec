from concurrent.futures import ThreadPoolExecutor

from tests.examples.reported_bugs.lab import Lab


def shows_bug(lab: Lab) -> bool:
    """A compaction overtakes the second replica's watch. The first replica then never gets the lock."""
    member = lab.start_etcd()
    for replica in (1, 2):
        lab.start_program(replica)
        lab.await_program(replica)
        assert lab.ask("/job", replica) is not None
    lab.etcdctl("put", "/lock/holder", "")
    trap = member.clients.hold(b"/lock/holder")
    with ThreadPoolExecutor() as pool:
        answer = pool.submit(lab.ask, "/job", 2)
        assert trap.sprung.wait(10)
        lab.compact()
        trap.released.set()
        assert answer.result() is None
    assert "compacted" in lab.output(2)
    lab.etcdctl("del", "/lock/holder")
    return all(lab.ask("/job", 1) is None for _ in range(4))
