"""Decides which of etcdctl's environment variables a command or a child process gets. Pure.

Certificates and logins belong to the endpoints that they were exported with. They are therefore kept or replaced
together with `ETCDCTL_ENDPOINTS`, and the settings of two stores are never mixed. Balsa records which variables
it has added to a child's environment, so that they can give way to the child's own flags.

etcdctl refuses a flag whose variable is set, and a script that runs etcdctl by its full path bypasses Balsa's
wrapper. Where possible, Balsa therefore passes the variables as defaults, which only the wrapper and Balsa's own
clients read.
"""

import json
from collections.abc import Mapping, Sequence

ENDPOINTS = "ETCDCTL_ENDPOINTS"
OF_PROGRAMS = "ETCD_ENDPOINTS"  # Applications read this one, and etcdctl does not.
DISCOVERY = "ETCDCTL_DISCOVERY_SRV"
CA = "ETCDCTL_CACERT"
USER = "ETCDCTL_USER"
ADDED = "BALSA_ADDED_VARIABLES"  # Its value is a JSON object of the added variables.
DEFAULTS = "BALSA_DEFAULT_VARIABLES"  # Its value is a JSON object of the variables that are not exported.
# Among the defaults, this key lists the variables that the user had exported for another store.
_FOREIGN = "foreign"
DEFAULT_ENDPOINT = "https://127.0.0.1:2379"
# Without any endpoints, clients try 127.0.0.1:2379, where a live store may listen. Nothing can listen here.
NOWHERE = "unix:///dev/null/no-store-is-selected"
_LOCATIONS = (ENDPOINTS, DISCOVERY)
CERT = "ETCDCTL_CERT"
_CERTIFICATE = (CERT, "ETCDCTL_KEY")
PASSWORD = "ETCDCTL_PASSWORD"  # noqa: S105 - this is the name of a variable
_LOGIN = (USER, PASSWORD)
# A password is not among these. It has no effect without a user, and a script may use it for several stores.
OF_A_STORE = (
    *_LOCATIONS,
    *_CERTIFICATE,
    USER,
    CA,
    "ETCDCTL_DISCOVERY_SRV_NAME",
    "ETCDCTL_AUTH_JWT_TOKEN",
)


def misleading(own: Mapping[str, str]) -> tuple[str, ...]:
    """Return the names of the variables that could keep a client from the store with the variables `own`."""
    # Balsa's user includes its password. With a separate password, etcdctl would take all of that as the name.
    return (*OF_A_STORE, PASSWORD) if USER in own else OF_A_STORE


def replaced(inherited: Mapping[str, str], own: Mapping[str, str]) -> dict[str, str]:
    """Return an environment that leads to the store with the variables `own`, whatever was inherited.

    A login that was exported without any endpoints belongs to no other store, so it stays.
    """
    dropped = set(misleading(own)) if inherited.keys() & _LOCATIONS else set(misleading(own)) - {USER}
    kept = {name: value for name, value in inherited.items() if name not in dropped}
    return {**kept, **own, **for_programs(own, inherited)}


def for_programs(own: Mapping[str, str], inherited: Mapping[str, str]) -> dict[str, str]:
    """Return the replacement for an application's inherited endpoints. Without any, it would try 127.0.0.1:2379."""
    return {OF_PROGRAMS: own[ENDPOINTS]} if OF_PROGRAMS in inherited and ENDPOINTS in own else {}


def leading_nowhere(inherited: Mapping[str, str]) -> dict[str, str]:
    """Return an environment that leads to no store. Certificates and a login that were exported without any
    endpoints stay, for a command that passes `--endpoints`."""
    nowhere = {ENDPOINTS: NOWHERE}
    kept = replaced(inherited, {}) if inherited.keys() & _LOCATIONS else inherited
    return {**kept, **leading_to(nowhere, inherited)}


def leading_to(own: Mapping[str, str], inherited: Mapping[str, str]) -> dict[str, str]:
    """Return the variables to set so that clients find the store with the variables `own`.

    Inherited endpoints are replaced, because a client without any would try 127.0.0.1:2379. If none are
    inherited, `own` becomes the defaults. Inherited certificates and logins then stay for a command that names
    another store, and do not apply together with the defaults.
    """
    if inherited.keys() & _LOCATIONS:
        return {**own, **record_of(own), **as_defaults({})}
    foreign = {name: inherited[name] for name in misleading(own) if name in inherited}
    return record_of({}) | {DEFAULTS: json.dumps({**own, _FOREIGN: foreign})}


def superseded(own: Mapping[str, str], inherited: Mapping[str, str]) -> tuple[str, ...]:
    """Return the names of the variables to unset before those of `leading_to` are set."""
    return misleading(own) if inherited.keys() & _LOCATIONS else ()


def as_defaults(own: Mapping[str, str]) -> dict[str, str]:
    """Return the variable that passes these variables only to etcdctl's wrapper and to Balsa's own clients."""
    return {DEFAULTS: json.dumps(dict(own))}


def with_defaults(variables: Mapping[str, str]) -> dict[str, str]:
    """Return the environment with the defaults that apply to it, which are recorded as added variables."""
    defaults = json.loads(variables.get(DEFAULTS) or "{}")
    if ENDPOINTS not in defaults:
        return dict(variables)
    variables = without_foreign(variables)
    result = completed(variables, {name: value for name, value in defaults.items() if name != _FOREIGN})
    added = {name: result[name] for name in result.keys() - variables.keys()}
    return result | record_of(_added(variables) | added) | as_defaults({})


def without_foreign(variables: Mapping[str, str]) -> dict[str, str]:
    """Return the environment without the certificates and the login that were inherited together with no endpoints,
    and that the defaults replace. They stay if they were changed since, or if the variables name another store."""
    defaults = json.loads(variables.get(DEFAULTS) or "{}")
    foreign = (
        {} if names_another_store(variables, defaults.get(ENDPOINTS, "")) else defaults.get(_FOREIGN, {})
    )
    return {name: value for name, value in variables.items() if foreign.get(name) != value}


def completed(inherited: Mapping[str, str], own: Mapping[str, str]) -> dict[str, str]:
    """Return an environment in which `own` supplies the variables that the user has not set. It supplies nothing
    if the user's variables name another store."""
    if names_another_store(inherited, own[ENDPOINTS]):
        return dict(inherited)
    return overridden(own, inherited)


def overridden(variables: Mapping[str, str], chosen: Mapping[str, str]) -> dict[str, str]:
    """Return the variables with the chosen ones in their place. A certificate takes its key with it."""
    dropped = _CERTIFICATE if CERT in chosen else ()
    return {name: value for name, value in variables.items() if name not in dropped} | {**chosen}


def of_user(variables: Mapping[str, str]) -> dict[str, str]:
    """Return the environment without what Balsa has added, and without what Balsa's defaults replace."""
    return without_added(without_foreign(variables))


def record_of(added: Mapping[str, str]) -> dict[str, str]:
    """Return the variable that records that Balsa has added these variables, and not the user."""
    return {ADDED: json.dumps(dict(added))}


def without_added(variables: Mapping[str, str]) -> dict[str, str]:
    """Return the environment without the variables that Balsa has added, unless they were changed since."""
    added = _added(variables)
    return {
        name: value
        for name, value in variables.items()
        if name not in (ADDED, DEFAULTS) and added.get(name) != value
    }


def for_flags(variables: Mapping[str, str], arguments: Sequence[str]) -> dict[str, str]:
    """Return the environment for etcdctl with these arguments. A flag removes the added variable for the same
    setting. If the flags or the user's variables name another store, all added variables are removed."""
    given = variables
    variables = with_defaults(variables)
    flags = flags_as_variables(arguments)
    users = without_added(variables)
    if names_another_store(users | flags, _added(variables).get(ENDPOINTS, variables.get(ENDPOINTS, ""))):
        return without_added(given)
    chosen = (users | flags).keys()
    dropped = {*flags, *(name for group in (_CERTIFICATE, _LOGIN) if group[0] in chosen for name in group)}
    return {name: value for name, value in variables.items() if name not in dropped} | users


def _added(variables: Mapping[str, str]) -> dict[str, str]:
    return dict(json.loads(variables.get(ADDED) or "{}"))


def flags_as_variables(arguments: Sequence[str]) -> dict[str, str]:
    """Return etcdctl's connection flags among the arguments, under the names of their variables."""
    found: dict[str, str] = {}
    for word, following in zip(arguments, (*arguments[1:], ""), strict=False):
        if word == "--":
            break
        flag, equals, value = word.partition("=")
        flag = "--discovery-srv" if flag == "-d" else flag
        name = "ETCDCTL_" + flag.removeprefix("--").upper().replace("-", "_")
        if flag.startswith("--") and name in OF_A_STORE:
            found[name] = value if equals else following
    return found


def names_another_store(variables: Mapping[str, str], endpoints: str) -> bool:
    """Tell whether the variables name a store that has none of these comma-separated endpoints."""
    is_named = bool(variables.keys() & _LOCATIONS)
    return is_named and not _addresses(variables.get(ENDPOINTS, "")) & _addresses(endpoints)


def among(endpoints: str, known: Sequence[str]) -> list[str]:
    """Return those of the comma-separated endpoints that have the address of a known one."""
    addresses = _addresses(",".join(known))
    return [endpoint.strip() for endpoint in endpoints.split(",") if _addresses(endpoint) & addresses]


def _addresses(endpoints: str) -> set[tuple[str, str]]:
    addresses = (
        endpoint.strip().rpartition("://")[2].rstrip("/").rpartition(":") for endpoint in endpoints.split(",")
    )
    return {("127.0.0.1" if host in ("", "localhost") else host, port) for host, _, port in addresses}
