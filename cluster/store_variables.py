"""Decides which of etcdctl's environment variables a command or a child process gets. Pure.

Certificates and logins belong to the endpoints that they were exported with. They are therefore kept or replaced
together with `ETCDCTL_ENDPOINTS`, and the settings of two stores are never mixed.
"""

from __future__ import annotations

from collections.abc import Mapping

ENDPOINTS = "ETCDCTL_ENDPOINTS"
# Without any endpoints, clients try 127.0.0.1:2379, where a live store may listen. Nothing can listen here.
NOWHERE = "unix:///dev/null/a-past-state-has-no-store"
_LOCATIONS = (ENDPOINTS, "ETCDCTL_DISCOVERY_SRV")
_CERTIFICATE = ("ETCDCTL_CERT", "ETCDCTL_KEY")
_LOGIN = ("ETCDCTL_USER", "ETCDCTL_PASSWORD")
OF_A_STORE = (
    *_LOCATIONS,
    *_CERTIFICATE,
    *_LOGIN,
    "ETCDCTL_CACERT",
    "ETCDCTL_DISCOVERY_SRV_NAME",
    "ETCDCTL_AUTH_JWT_TOKEN",
)


def replaced(inherited: Mapping[str, str], own: Mapping[str, str]) -> dict[str, str]:
    """Return an environment that leads to the store with the variables `own`, whatever was inherited.

    A login that was exported without any endpoints belongs to no other store, so it stays.
    """
    kept = () if inherited.keys() & _LOCATIONS else _LOGIN
    return {name: value for name, value in inherited.items() if name in kept or name not in OF_A_STORE} | {
        **own
    }


def completed(inherited: Mapping[str, str], own: Mapping[str, str]) -> dict[str, str]:
    """Return an environment in which `own` supplies the variables that the user has not set. It supplies nothing
    if the user's variables name another store."""
    if names_another_store(inherited, own[ENDPOINTS]):
        return dict(inherited)
    chosen = {name for group in (_CERTIFICATE, _LOGIN) if group[0] in inherited for name in group}
    return {name: value for name, value in own.items() if name not in chosen} | {**inherited}


def names_another_store(variables: Mapping[str, str], endpoints: str) -> bool:
    """Tell whether the variables name a store that has none of these comma-separated endpoints."""
    is_named = bool(variables.keys() & _LOCATIONS)
    return is_named and not _addresses(variables.get(ENDPOINTS, "")) & _addresses(endpoints)


def _addresses(endpoints: str) -> set[tuple[str, str]]:
    addresses = (
        each.strip().rpartition("://")[2].rstrip("/").rpartition(":") for each in endpoints.split(",")
    )
    return {("127.0.0.1" if host in ("", "localhost") else host, port) for host, _, port in addresses}
