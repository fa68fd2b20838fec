"""No fault is needed: each reconcile writes the time into the status, which is an event for the next one."""

import time

from plain import REPAIRED, run, set_status


def reconcile(shop):
    if not (REPAIRED and shop.get("status")):
        set_status(shop, checked=time.time())
        time.sleep(0.02)


run(reconcile)
