import signal
from urllib.request import urlopen

from tests.examples.reported_bugs.lab import Lab, Member


def serves_a_watch(member: Member) -> bool:
    with urlopen(f"{member.url}/metrics", timeout=10) as response:
        return b"\netcd_debugging_mvcc_watcher_total 1\n" in response.read()


def shows_bug(lab: Lab) -> bool:
    """The member that serves the watch is paused. The other two accept writes, which the program does not see."""
    lab.start_etcd(3)
    lab.start_program()
    lab.await_program()
    assert lab.delivers("/config/greeting")
    [member] = filter(serves_a_watch, lab.members)
    member.process.send_signal(signal.SIGSTOP)
    lab.reachable.remove(member)
    lab.await_etcd()
    return not any(lab.delivers("/config/greeting") for _ in range(3))
