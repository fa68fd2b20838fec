"""The service of service.py, without its five bugs."""

import os
import time
import uuid
from contextlib import suppress

import etcd
import server

settings = {}


def count_order():
    """Add one to the number of orders."""
    # 1. The receipt shows whether an attempt whose reply was lost has been applied.
    receipt = f"/shop/receipts/{uuid.uuid4().hex}"
    while True:
        try:
            value, revision = etcd.get("/shop/orders")
            changes = {"/shop/orders": str(int(value or 0) + 1), receipt: ""}
            if etcd.put(changes, unchanged={"/shop/orders": revision, receipt: 0}) or etcd.get(receipt)[1]:
                return
        except OSError:
            time.sleep(0.1)


def rename(name):
    """Store the shop's name, and return it as it is stored."""
    while True:
        with suppress(OSError):
            etcd.put({"/shop/name": name})
            # 2. Only a linearizable read is sure to see the write.
            return etcd.get("/shop/name")[0]
        time.sleep(0.1)


def follow_settings():
    """Keep a copy of the keys below /settings/."""
    while True:
        with suppress(OSError):
            values, revision = etcd.list_keys("/settings/")
            settings.update(values)
            # 3. The watch starts where the list has ended.
            for response in etcd.watch("/settings/", revision + 1):
                # 4. After a compaction, only a new list can bring the copy up to date.
                if response.get("canceled"):
                    break
                for event in response.get("events", []):
                    settings[etcd.decode(event["kv"]["key"])] = etcd.decode(event["kv"].get("value", ""))
        time.sleep(0.1)


def lead():
    """Become the leader, and then publish a report several times a second."""
    while True:
        with suppress(OSError):
            lease = etcd.grant(ttl_s=3)
            elected = 0
            # 5. The work ends with the lease, and the store rejects a report from a former leader.
            while etcd.renew(lease):
                if elected:
                    etcd.put({"/shop/report": time.ctime()}, unchanged={"/shop/leader": elected})
                else:
                    candidate = {"/shop/leader": str(os.getpid())}
                    elected = etcd.put(candidate, unchanged={"/shop/leader": 0}, lease=lease)
                time.sleep(0.3)
        time.sleep(0.1)


server.run(count_order, rename, settings, follow_settings, lead)
