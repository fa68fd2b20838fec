"""A small service on etcd, with five ordinary bugs. fixed.py is the same service without them."""

import os
import time
from contextlib import suppress

import etcd
import server

settings = {}


def count_order():
    """Add one to the number of orders."""
    while True:
        try:
            value, revision = etcd.get("/shop/orders")
            if etcd.put({"/shop/orders": str(int(value or 0) + 1)}, unchanged={"/shop/orders": revision}):
                return
        except OSError:
            time.sleep(0.1)


def rename(name):
    """Store the shop's name, and return it as it is stored."""
    while True:
        with suppress(OSError):
            etcd.put({"/shop/name": name})
            return etcd.get("/shop/name", serializable=True)[0]
        time.sleep(0.1)


def follow_settings():
    """Keep a copy of the keys below /settings/."""
    values, _ = etcd.list_keys("/settings/")
    settings.update(values)
    next_revision = 0
    while True:
        with suppress(OSError):
            for response in etcd.watch("/settings/", next_revision):
                if response.get("created") and not next_revision:
                    next_revision = int(response["header"]["revision"]) + 1
                for event in response.get("events", []):
                    settings[etcd.decode(event["kv"]["key"])] = etcd.decode(event["kv"].get("value", ""))
                    next_revision = int(event["kv"]["mod_revision"]) + 1
        time.sleep(0.1)


def lead():
    """Become the leader, and then publish a report several times a second."""
    lease = etcd.grant(ttl_s=3)
    while not etcd.put({"/shop/leader": str(os.getpid())}, unchanged={"/shop/leader": 0}, lease=lease):
        etcd.renew(lease)
        time.sleep(0.3)
    while True:
        with suppress(OSError):
            etcd.renew(lease)
            etcd.put({"/shop/report": time.ctime()})
        time.sleep(0.3)


server.run(count_order, rename, settings, follow_settings, lead)
