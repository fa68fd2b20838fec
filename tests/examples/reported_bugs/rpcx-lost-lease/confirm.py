from tests.examples.reported_bugs import scenarios
from tests.examples.reported_bugs.lab import Lab


def shows_bug(lab: Lab) -> bool:
    return scenarios.stays_unregistered(lab, "rpcx/greeter/")
