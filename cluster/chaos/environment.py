"""The environment of the user's own checks, which leads them to the cluster under test."""

from __future__ import annotations

import os
from collections.abc import Sequence

from cluster import store_variables
from cluster.home import HOME_VARIABLE, Home
from cluster.state import spec_file
from cluster.store_access import StoreAccess

_CONNECTION_FLAGS = ("--endpoints", "--cacert", "--cert", "--key", "--user")


def of_checks(home: Home, argv: Sequence[str] = ()) -> dict[str, str]:
    """Return the environment for a function, or for the command `argv`. The store's variables are added, unless
    the user has set them. Raises ClusterError."""
    variables = {**os.environ, "KUBECONFIG": str(home.kubeconfig), HOME_VARIABLE: str(home.root)}
    spec = spec_file.load(home)
    # etcdctl refuses to run if both a flag and its variable are set.
    line = " ".join(argv)
    if spec is None or ("etcdctl" in line and any(flag in line for flag in _CONNECTION_FLAGS)):
        return variables
    return store_variables.completed(variables, StoreAccess.of(home, spec).variables())
