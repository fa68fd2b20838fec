"""Another writer: to avoid conflicts, it writes its copy of a shared ConfigMap back without a version."""

from plain import CONFIGMAPS, REPAIRED, call, ensure, get, name_of, run


def reconcile(shop):
    register = get(CONFIGMAPS, "shops") or ensure(CONFIGMAPS, {"name": "shops"})
    if name_of(shop) not in register.setdefault("data", {}):
        register["data"][name_of(shop)] = "open"
        if not REPAIRED:
            del register["metadata"]["resourceVersion"]
        call("PUT", f"{CONFIGMAPS}/shops", register)


run(reconcile)
