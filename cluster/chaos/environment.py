"""The environment of the user's own checks, which leads them to the cluster under test."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path

from cluster import etcdctl_wrapper, store_variables
from cluster.home import HOME_VARIABLE, Home
from cluster.state import spec_file
from cluster.store_access import StoreAccess


def of_checks(home: Home, argv: Sequence[str] = ()) -> dict[str, str]:
    """Return the environment for a function, or for the command `argv`. The store's variables are added, unless
    the user has set them. Raises ClusterError."""
    variables = {**os.environ, "KUBECONFIG": str(home.kubeconfig), HOME_VARIABLE: str(home.root)}
    if (spec := spec_file.load(home)) is None:
        return variables
    users = store_variables.without_added(variables)
    variables = store_variables.completed(users, StoreAccess.of(home, spec).variables())
    variables |= store_variables.record_of(
        {name: variables[name] for name in variables.keys() - users.keys()}
    )
    if argv and Path(argv[0]).name == "etcdctl":  # With a directory, it would bypass the wrapper.
        return store_variables.for_flags(variables, argv[1:])
    return etcdctl_wrapper.with_wrapper(variables, home.root)
