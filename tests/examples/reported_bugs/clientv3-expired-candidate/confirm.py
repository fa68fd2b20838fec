import signal

from tests.examples.reported_bugs.lab import RECOVERY_S, START_S, Lab, within


def shows_bug(lab: Lab) -> bool:
    """A waiting candidate is paused until its key has expired. It does not come back, and wins without a key."""
    lab.start_etcd()
    leader = lab.start_program(1)
    assert within(START_S, lambda: lab.ask("/", 1) == "leader\n")
    candidate = lab.start_program(2)
    assert within(START_S, lambda: len(lab.keys("/election/")) == 2)
    candidate.send_signal(signal.SIGSTOP)
    assert within(START_S, lambda: len(lab.keys("/election/")) == 1)
    candidate.send_signal(signal.SIGCONT)
    if within(RECOVERY_S, lambda: len(lab.keys("/election/")) == 2):
        return False
    leader.kill()
    # The first win is the false one. A true one follows from the next campaign.
    return within(RECOVERY_S, lambda: lab.output(2).count("elected") == 2)
