from tests.examples.reported_bugs.lab import Lab, within


def shows_bug(lab: Lab) -> bool:
    """The history is compacted while the program is disconnected. It then repeats the same watch without end."""
    member = lab.start_etcd()
    lab.start_program()
    lab.await_program()
    assert lab.delivers("greeter.rpc/1")
    # A refused connection would make the library list again, so the new connection is only slow.
    trap = member.clients.hold(b"PRI * HTTP/2.0")
    member.clients.cut()
    member.clients.heal()
    assert trap.sprung.wait(30)
    lab.compact()
    trap.released.set()
    return within(30, lambda: lab.output().count("required revision has been compacted") > 100)
