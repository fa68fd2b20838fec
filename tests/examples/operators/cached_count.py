"""Stale state: it counts its members in a cache that does not have the one that it has just made."""

from plain import CONFIGMAPS, REPAIRED, Cache, call, name_of, run, set_status

members = Cache(CONFIGMAPS, "shop")


def reconcile(shop):
    there = call("GET", f"{CONFIGMAPS}?labelSelector=shop")["items"] if REPAIRED else members.objects
    if len(there) < shop["spec"]["size"]:
        metadata = {"generateName": f"{name_of(shop)}-member-", "labels": {"shop": name_of(shop)}}
        call("POST", CONFIGMAPS, {"metadata": metadata})
    set_status(shop, size=shop["spec"]["size"])


run(reconcile, members)
