from tests.examples.reported_bugs import scenarios
from tests.examples.reported_bugs.lab import Lab


def shows_bug(lab: Lab) -> bool:
    return scenarios.watch_ends_with_a_restart(lab, "/config/greeting", outage_s=60)
