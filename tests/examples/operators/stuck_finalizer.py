"""Intermediate state: a clean-up that is repeated fails for ever on what its first attempt has deleted."""

from plain import (
    FINALIZER,
    REPAIRED,
    SECRETS,
    SHOPS,
    call,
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
    if is_ending(shop):
        call("DELETE", f"{SECRETS}/{name_of(shop)}", unless=404 if REPAIRED else 0)
        set_finalizers(shop)
    elif shop["metadata"].get("finalizers"):
        ensure(SECRETS, {"name": name_of(shop)})
    else:
        set_finalizers(shop, FINALIZER)


run(reconcile)
