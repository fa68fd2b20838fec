"""Intermediate state: the finalizer goes before the Secret that it is there for."""

from plain import (
    FINALIZER,
    REPAIRED,
    SECRETS,
    SHOPS,
    delete,
    ensure,
    get,
    is_ending,
    name_of,
    run,
    set_finalizers,
)


def reconcile(cached):
    if not (shop := get(SHOPS, name_of(cached))):
        return
    if is_ending(shop) and REPAIRED:
        delete(SECRETS, name_of(shop))
        set_finalizers(shop)
    elif is_ending(shop):
        set_finalizers(shop)
        delete(SECRETS, name_of(shop))
    elif shop["metadata"].get("finalizers"):
        ensure(SECRETS, {"name": name_of(shop)})
    else:
        set_finalizers(shop, FINALIZER)


run(reconcile)
