"""Two instances: it trusts its lease to make it the only one that looks for a backup and then creates one."""

import time

from plain import CONFIGMAPS, REPAIRED, RETRY_S, call, ensure, name_of, run

LEASES = "/apis/coordination.k8s.io/v1/namespaces/default/leases"


def reconcile(shop):
    name = name_of(shop)
    if not call("GET", f"{CONFIGMAPS}?labelSelector=shop={name}")["items"]:
        ensure(
            CONFIGMAPS, {"name" if REPAIRED else "generateName": f"{name}-backup-1", "labels": {"shop": name}}
        )


while not ensure(LEASES, {"name": "shop-operator"}):
    time.sleep(RETRY_S)
run(reconcile)
