from tests.examples.reported_bugs.lab import Lab


def shows_bug(lab: Lab) -> bool:
    """The connection breaks, and the history is compacted before the watcher's retry arrives."""
    member = lab.start_etcd()
    program = lab.start_program()
    lab.await_program()
    assert lab.delivers("/config/greeting") or lab.delivers("/config/greeting")
    trap = member.clients.hold(b"/v3/watch")
    member.clients.cut()
    member.clients.heal()
    assert trap.sprung.wait(30)
    lab.compact()
    trap.released.set()
    return not lab.delivers("/config/greeting") and program.poll() is None
