"""Intermediate state: the status says that a resize is done before it is."""

from plain import CONFIGMAPS, REPAIRED, call, ensure, name_of, run, set_status


def reconcile(shop):
    size = shop["spec"]["size"]
    if shop.get("status", {}).get("size") == size:
        return
    if not REPAIRED:
        set_status(shop, size=size)
    if not ensure(CONFIGMAPS, {"name": name_of(shop)}, data={"size": str(size)}):
        call("PATCH", f"{CONFIGMAPS}/{name_of(shop)}", {"data": {"size": str(size)}})
    if REPAIRED:
        set_status(shop, size=size)


run(reconcile)
