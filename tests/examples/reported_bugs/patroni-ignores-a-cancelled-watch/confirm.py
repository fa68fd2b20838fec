from tests.examples.reported_bugs.lab import Lab

KEY = "/service/demo/config"
VALUE = '{"note": "%s"}'


def shows_bug(lab: Lab) -> bool:
    """The history is compacted between the program's list and its watch."""
    member = lab.start_etcd()
    lab.start_program()
    lab.await_program()
    assert lab.delivers(KEY, VALUE)
    trap = member.clients.hold(b"/v3/watch")
    member.clients.cut()
    member.clients.heal()
    assert trap.sprung.wait(30)
    lab.compact()
    trap.released.set()
    return not lab.delivers(KEY, VALUE)
