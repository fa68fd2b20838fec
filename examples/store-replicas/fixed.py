"""The worker of worker.py, without its three bugs."""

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
            # 1. A member that hangs or is cut off sends no error, so a long silence counts as one.
            for response in etcd.watch("/work/settings/", revision + 1, timeout_s=8):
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
    locks = {}  # the revision at which this worker has locked each shard
    while etcd.renew(lease):
        shards = assigned_shards()
        # 2. A shard's next owner waits until its former owner has given up the lock.
        for shard in locks.keys() - shards:
            etcd.delete(f"/work/locks/{shard}", locks.pop(shard))
        for shard in shards - locks.keys():
            lock = f"/work/locks/{shard}"
            if revision := etcd.put({lock: NAME}, unchanged={lock: 0}, lease=lease):
                locks[shard] = revision
        time.sleep(0.3)  # This stands for the work itself.
        greeting = settings.get("/work/settings/greeting", "")
        for shard, revision in locks.items():
            # 3. The store rejects the result if the lock has expired meanwhile, as it does during a long pause.
            etcd.put({f"/work/results/{shard}": greeting}, unchanged={f"/work/locks/{shard}": revision})


threading.Thread(target=follow_settings, daemon=True).start()
while True:
    with suppress(OSError):
        lease = etcd.grant(ttl_s=4)
        etcd.put({NAME: ""}, lease=lease)
        work(lease)
    time.sleep(0.1)
