import runpy

from tests.examples.reported_bugs.entries import HERE
from tests.examples.reported_bugs.lab import START_S, Lab, within

fails_after_an_outage = runpy.run_path(HERE / "node-etcd3-leaders-after-outage/confirm.py")["shows_bug"]


def shows_bug(lab: Lab) -> bool:
    """Three replicas start in turn, and the second is killed."""
    lab.start_etcd()
    programs = []
    for replica in (1, 2, 3):
        programs.append(lab.start_program(replica))
        assert within(START_S, lambda: len(lab.keys("election/")) == len(programs))
    assert within(10, lambda: lab.ask("/", 1) == "leader\n")
    assert lab.ask("/", 3) == "candidate\n"
    programs[1].kill()
    return within(30, lambda: lab.ask("/", 1) == lab.ask("/", 3) == "leader\n")
