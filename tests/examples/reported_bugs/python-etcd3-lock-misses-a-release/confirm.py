from concurrent.futures import ThreadPoolExecutor

from tests.examples.reported_bugs.lab import Lab


def shows_bug(lab: Lab) -> bool:
    """The lock is released while the waiter's watch is on its way."""
    member = lab.start_etcd()
    lab.start_program(1)
    lab.await_program(1)
    assert lab.ask("/job", 1) is not None
    lab.etcdctl("put", "/locks/job", "another replica")
    # This is the whole gRPC message that creates the watch.
    trap = member.clients.hold(b"\x00\x00\x00\x00\x0e\x0a\x0c\x0a\x0a/locks/job")
    with ThreadPoolExecutor() as pool:
        answer = pool.submit(lab.ask, "/job", 1, timeout_s=30)
        assert trap.sprung.wait(10)
        lab.etcdctl("del", "/locks/job")
        trap.released.set()
        return answer.result() is None and not lab.keys("/locks/")
