import time

from tests.examples.reported_bugs import scenarios
from tests.examples.reported_bugs.lab import START_S, Lab, within

INFO = "moleculer/discovery/info/greeter-1"


def shows_bug(lab: Lab) -> bool:
    return scenarios.stays_unregistered(lab, "moleculer/discovery/beats/")


def runs_without_its_description(lab: Lab) -> bool:
    member = lab.start_etcd()
    trap = member.clients.hold(b'"services"')  # Only the description has this field.
    program = lab.start_program()
    assert trap.sprung.wait(START_S), "the program has not put its description"
    member.clients.cut()
    time.sleep(6)
    member.clients.heal()
    assert within(START_S, lambda: lab.keys("moleculer/discovery/beats/")), "the program has no heartbeat"
    is_there = within(START_S, lambda: lab.keys(INFO))
    assert program.poll() is None, "the program has exited"
    return not is_there
