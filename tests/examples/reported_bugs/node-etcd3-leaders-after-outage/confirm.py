import time

from tests.examples.reported_bugs.lab import START_S, Lab, within

OUTAGE_S = 30
# The old leases expire, and the watches reconnect, within this time.
SETTLING_S = 45


def shows_bug(lab: Lab) -> bool:
    """etcd is down for half a minute. Afterwards, the election does not settle on one leader."""

    def has_one_leader() -> bool:
        answers = [lab.ask("/", replica) for replica in (1, 2)]
        print(answers)
        return "".join(filter(None, answers)).count("leader") == 1

    member = lab.start_etcd()
    programs = [lab.start_program(replica) for replica in (1, 2)]
    assert within(START_S, lambda: len(lab.keys("election/")) == 2 and has_one_leader())
    member.kill()
    time.sleep(OUTAGE_S)
    member.start(lab.members)
    lab.await_etcd()
    time.sleep(SETTLING_S)
    assert all(program.poll() is None for program in programs), "a replica has exited"
    return not within(30, has_one_leader)
