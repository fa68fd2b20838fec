import json
import runpy

from tests.examples.reported_bugs.entries import HERE
from tests.examples.reported_bugs.lab import RECOVERY_S, START_S, Lab, within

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


def elects_an_expired_candidate(lab: Lab) -> bool:
    """A waiting candidate loses its lease. When the leader dies, that candidate and the next one both lead."""
    lab.start_etcd()
    programs = []
    for replica in (1, 2, 3):
        programs.append(lab.start_program(replica))
        assert within(START_S, lambda: len(lab.keys("election/")) == len(programs))
    assert within(10, lambda: lab.ask("/", 1) == "leader\n")
    candidates = json.loads(lab.etcdctl("get", "--prefix", "election/", "--sort-by=CREATE", "-w", "json"))[
        "kvs"
    ]
    lab.etcdctl("lease", "revoke", f"{candidates[1]['lease']:x}")
    programs[0].kill()
    if not within(RECOVERY_S, lambda: lab.ask("/", 2) == lab.ask("/", 3) == "leader\n"):
        return False
    return not within(RECOVERY_S, lambda: lab.ask("/", 2) != lab.ask("/", 3))
