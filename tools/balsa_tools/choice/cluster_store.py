"""Finds the addresses and the credentials of a cluster's store, for the rule in `stores`."""

import os
from collections.abc import Mapping

from balsa_base.program.redaction import redacted
from balsa_base.program.suggestion import Balsa
from balsa_launcher.cluster_spec import STORE_CLIENTS, ClusterSpec
from balsa_launcher.errors import ClusterError
from balsa_launcher.home import Home
from balsa_launcher.store_access import StoreAccess
from balsa_node.dns.names import HOST_NAME
from balsa_tools import store_variables
from balsa_tools.store_variables import CA, DEFAULT_ENDPOINT, DISCOVERY, ENDPOINTS, USER


def variables(
    home: Home, spec: ClusterSpec, flags: Mapping[str, str], *, is_named: bool = False
) -> dict[str, str]:
    """Return etcdctl's variables for a cluster's store, with the members and the credentials that the user has
    exported for it. Raises ClusterError if the user's variables name another store, unless the cluster
    `is_named`."""
    own = StoreAccess.of(home, spec).variables()
    users = {name: value for name, value in store_variables.of_user(os.environ).items() if value}
    members = store_variables.among(users.get(ENDPOINTS, ""), _listeners(spec))
    if other := None if members else _other_store(users, own):
        if is_named:
            return store_variables.overridden(own, flags)
        raise ClusterError(_two_stores(other, home, own[ENDPOINTS]))
    if store_variables.CERT in flags:  # An exported login would take precedence over this certificate.
        users.pop(USER, None)
    if USER not in users and USER not in flags:  # The cluster's own login includes its password.
        users.pop(store_variables.PASSWORD, None)
    endpoints = own[ENDPOINTS] if is_named else ",".join(members) or own[ENDPOINTS]
    return store_variables.overridden(store_variables.overridden(own, users), flags) | {ENDPOINTS: endpoints}


def _listeners(spec: ClusterSpec) -> list[str]:
    """List every address at which the cluster's store serves clients, also those for pods and other machines."""
    if spec.etcd_servers:
        return spec.store_endpoints()
    for_pods = [f"{HOST_NAME}:{spec.ports[f'{name}/client']}" for name in spec.store_names()]
    return [
        *spec.store_endpoints(),
        *for_pods,
        *(spec.url_of(server, STORE_CLIENTS) for server in spec.servers),
    ]


def _other_store(users: Mapping[str, str], own: Mapping[str, str]) -> str | None:
    """Say which other store the user's variables name, given that they name no member. Return None for none."""
    for name in (ENDPOINTS, DISCOVERY):
        if name in users:
            return f"{name} names the store at {redacted(users[name])}"
    has_other_ca = CA in users and os.path.realpath(users[CA]) != os.path.realpath(own.get(CA, ""))
    if has_other_ca and not store_variables.among(DEFAULT_ENDPOINT, own[ENDPOINTS].split(",")):
        return f"{CA} without endpoints names the store at {DEFAULT_ENDPOINT}"
    return None


def _two_stores(other: str, home: Home, endpoints: str) -> str:
    name = f", or pass --name {home.name}" if home.name else ""
    return (
        f"{other}, but the selected cluster, {home.label}, has its store at {redacted(endpoints)}. Nothing "
        "was changed. To use the other store, pass its endpoints. To use the cluster, run `eval "
        f'"$({Balsa("env")})"`{name}'
    )
