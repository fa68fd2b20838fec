import time

from tests.examples.reported_bugs.lab import Lab

# The program asks for progress every second, and does not show when it has.
PROGRESS_S = 3


def shows_bug(lab: Lab) -> bool:
    """The connection is reset between two orders, and the program counts three."""
    member = lab.start_etcd()
    lab.start_program()
    lab.await_program()
    assert lab.delivers("/orders/latest")
    time.sleep(PROGRESS_S)
    assert lab.shows("1 orders", 0)
    member.clients.cut()
    member.clients.heal()
    assert lab.delivers("/orders/latest")
    return not lab.shows("2 orders", 0)
