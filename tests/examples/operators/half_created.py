"""Intermediate state, with kopf: where the Secret exists, the ConfigMap that follows it is taken for granted."""

import secrets

import kopf
from plain import CONFIGMAPS, REPAIRED, SECRETS, ensure, get


@kopf.on.create("shops.example.com", backoff=0.2)
def create(name, **_):
    is_new = get(SECRETS, f"{name}-password") is None
    if is_new:
        ensure(SECRETS, {"name": f"{name}-password"}, stringData={"password": secrets.token_hex()})
    if is_new or REPAIRED:
        ensure(CONFIGMAPS, {"name": name}, data={"secret": f"{name}-password"})
