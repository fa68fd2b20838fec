from tests.examples.reported_bugs.lab import Lab


def shows_bug(lab: Lab) -> bool:
    """The reply to one increment is lost, and the counter advances by two."""
    member = lab.start_etcd()
    lab.etcdctl("put", "/counter", "7000")
    lab.start_program()
    lab.await_program()
    assert lab.ask("/next") == "7001"
    trap = member.clients.lose_reply(b"7002")
    lab.ask("/next", timeout_s=30)
    assert trap.sprung.is_set()
    return int(lab.etcdctl("get", "/counter", "--print-value-only")) > 7002
