"""Several copies of this worker share four shards. It has three bugs that one copy on one member never shows.

fixed.py is the same worker without them.
"""

import os
import threading
import time
from contextlib import suppress

import etcd

NAME = f"/work/members/{os.environ.get('BALSA_REPLICA', os.getpid())}"
SHARDS = range(4)
settings = {}


def follow_settings():
    """Keep a copy of the keys below /work/settings/."""
    while True:
        with suppress(OSError):
            values, revision = etcd.list_keys("/work/settings/")
            settings.update(values)
            for response in etcd.watch("/work/settings/", revision + 1):
                if response.get("canceled"):
                    break
                for event in response.get("events", []):
                    settings[etcd.decode(event["kv"]["key"])] = etcd.decode(event["kv"].get("value", ""))
        time.sleep(0.1)


def assigned_shards():
    members = sorted(etcd.list_keys("/work/members/")[0])
    return [shard for shard in SHARDS if members and members[shard % len(members)] == NAME]


def work(lease):
    """Publish the present greeting for each shard of this worker, for as long as its lease lasts."""
    while etcd.renew(lease):
        shards = assigned_shards()
        time.sleep(0.3)  # This stands for the work itself.
        greeting = settings.get("/work/settings/greeting", "")
        for shard in shards:
            etcd.put({f"/work/results/{shard}": greeting})


threading.Thread(target=follow_settings, daemon=True).start()
while True:
    with suppress(OSError):
        lease = etcd.grant(ttl_s=4)
        etcd.put({NAME: ""}, lease=lease)
        work(lease)
    time.sleep(0.1)
