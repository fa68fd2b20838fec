"""Intermediate state, with kopf: the second attempt invents another password than the one that is stored."""

import base64
import secrets

import kopf
from plain import REPAIRED, SECRETS, ensure, get


@kopf.on.create("shops.example.com", backoff=0.2)
def create(name, **_):
    password = secrets.token_hex()
    ensure(SECRETS, {"name": f"{name}-server"}, stringData={"password": password})
    if REPAIRED:
        password = base64.b64decode(get(SECRETS, f"{name}-server")["data"]["password"]).decode()
    ensure(SECRETS, {"name": f"{name}-client"}, stringData={"password": password})
