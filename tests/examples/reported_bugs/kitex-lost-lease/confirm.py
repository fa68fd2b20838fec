from tests.examples.reported_bugs import scenarios
from tests.examples.reported_bugs.lab import Lab

PREFIX = "kitex/registry-etcd/greeter"


def shows_bug(lab: Lab) -> bool:
    return scenarios.stays_unregistered(lab, PREFIX)


def gives_up(lab: Lab) -> bool:
    return scenarios.stays_unregistered(lab, PREFIX, outage_s=120)
