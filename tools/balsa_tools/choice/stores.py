"""Finds the store that a command or a program means, and the credentials for it.

1. `--endpoints` names a store, and `--name` names a cluster's store. Either one wins over every variable.
2. Otherwise the store is that of the selected cluster. If `ETCDCTL_ENDPOINTS` names another store, nobody can tell
   which of the two is meant, and the choice is refused.
3. Without a cluster, the store is that of `ETCDCTL_ENDPOINTS`.

As in etcdctl, a CA without any endpoints names the store at 127.0.0.1:2379.
"""

import os
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from balsa_launcher.errors import ClusterError, NotRunning
from balsa_launcher.home import STORE_HOME_VARIABLE, Home
from balsa_tools import store_variables
from balsa_tools.store_variables import CA, DEFAULT_ENDPOINT, ENDPOINTS, NOWHERE, USER

if TYPE_CHECKING:
    from balsa_launcher.cluster_spec import ClusterSpec


class Choice(NamedTuple):
    """etcdctl's variables for a store. Only the store of a cluster has a `cluster`."""

    variables: dict[str, str]
    cluster: tuple[Home, ClusterSpec] | None = None


def find(flags: Mapping[str, str], *, is_named: bool = False) -> Choice:
    """Choose the store. `flags` has the caller's own settings, under the names of etcdctl's variables. `is_named`
    says that `--name` has selected the cluster. Raises ClusterError."""
    if ENDPOINTS in flags:
        return Choice(store_variables.overridden(_for_endpoints(flags[ENDPOINTS]), flags))
    # A command with `--endpoints` does not wait for these imports.
    from balsa_launcher.state import spec_file
    from balsa_tools.choice import cluster_store, clusters

    exported = store_variables.with_defaults(os.environ)
    if exported.get(ENDPOINTS) == NOWHERE:
        raise ClusterError(
            "there is no store under `balsa at` and `balsa open`, or in a test before its fixture has started one; "
            "pass endpoints to use a live store"
        )
    of_fixture = "" if is_named else os.environ.get(STORE_HOME_VARIABLE)
    home = Home(Path(of_fixture)) if of_fixture else clusters.find().home
    try:
        cluster = spec_file.existing(home, for_clients=True)
    except NotRunning:
        variables = store_variables.overridden(exported, flags)
        if is_named or not (variables.get(ENDPOINTS) or variables.get(CA)):
            raise
        return Choice(variables | {ENDPOINTS: variables.get(ENDPOINTS) or DEFAULT_ENDPOINT})
    return Choice(cluster_store.variables(*cluster, flags, is_named=is_named), cluster)


def _for_endpoints(endpoints: str) -> dict[str, str]:
    """Return the variables that apply to `--endpoints`. A password is never sent to another store than the one for
    which it was exported."""
    variables = store_variables.for_flags(os.environ, ["--endpoints", endpoints])
    if os.environ.get(ENDPOINTS) and store_variables.names_another_store(os.environ, endpoints):
        variables.pop(USER, None)
    return variables
