"""An invariant: every step ends well, but for a moment the shop is ready without its ConfigMap."""

from plain import CONFIGMAPS, REPAIRED, ensure, name_of, run, set_status


def reconcile(shop):
    if not REPAIRED:
        set_status(shop, ready=True)
    ensure(CONFIGMAPS, {"name": name_of(shop)})
    set_status(shop, ready=True)


run(reconcile)
