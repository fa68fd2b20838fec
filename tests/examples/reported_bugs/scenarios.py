"""The steps that confirm the bugs of several entries. Each function tells whether the program went wrong."""

import time

from tests.examples.reported_bugs.lab import START_S, Lab, within


def stays_unregistered(lab: Lab, prefix: str, outage_s: float = 0) -> bool:
    """Cut the program off until its key has expired, and for `outage_s` at least. Then wait for a new key."""
    member = lab.start_etcd()
    program = lab.start_program()
    assert within(START_S, lambda: lab.keys(prefix)), "the program has not registered"
    member.clients.cut()
    time.sleep(outage_s)
    assert within(START_S, lambda: not lab.keys(prefix)), "the lease has not expired"
    member.clients.heal()
    is_back = within(max(60, outage_s), lambda: lab.keys(prefix))
    assert program.poll() is None, "the program has exited"
    return not is_back


def watch_ends_with_a_restart(lab: Lab, key: str, outage_s: float) -> bool:
    """Kill etcd, start it again after `outage_s`, and change a key that the program watches."""
    member = lab.start_etcd()
    program = lab.start_program()
    lab.await_program()
    assert lab.delivers(key)
    member.kill()
    time.sleep(outage_s)
    member.start(lab.members)
    lab.await_etcd()
    is_delivered = lab.delivers(key) or lab.delivers(key)
    assert program.poll() is None, "the program has exited"
    return not is_delivered
