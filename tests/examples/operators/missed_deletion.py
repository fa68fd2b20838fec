"""Unobserved state: it cleans up when it hears of a deletion, and a broken watch tells of none."""

from plain import REPAIRED, SECRETS, SHOPS, call, delete, ensure, get, name_of, run


def reconcile(shop):
    if get(SHOPS, name_of(shop)):
        ensure(SECRETS, {"name": name_of(shop), "labels": {"shop": name_of(shop)}})


def on_event(event):
    if event["type"] == "DELETED":
        delete(SECRETS, name_of(event["object"]))


def delete_orphans():
    for secret in call("GET", f"{SECRETS}?labelSelector=shop")["items"]:
        if not get(SHOPS, name_of(secret)):
            delete(SECRETS, name_of(secret))


run(reconcile, on_event=on_event, after_all=delete_orphans if REPAIRED else None)
