"""Make a test cluster the default for programs that are not given one, so that no test reaches a
real cluster."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager

from balsa_cluster.balsa import MISLEADING

# These clients read $KUBECONFIG once, when they are imported, which is before any fixture runs.
_CLIENT_MODULES = tuple(
    f"{client}.config{module}"
    for client in ("kubernetes", "kubernetes_asyncio")
    for module in ("", ".kube_config")
)
_CLIENT_DEFAULT = "KUBE_CONFIG_DEFAULT_LOCATION"


@contextmanager
def pointing_to(environment: Mapping[str, str]) -> Iterator[None]:
    """Set a cluster's environment variables in this process while the block runs, and unset those that would point
    clients to another cluster.
    """
    with ExitStack() as undo:
        for name, value in {**dict.fromkeys(MISLEADING), **environment}.items():
            undo.callback(_set_or_unset_variable, name, os.environ.get(name))
            _set_or_unset_variable(name, value)
        for module in filter(None, map(sys.modules.get, _CLIENT_MODULES)):
            if hasattr(module, _CLIENT_DEFAULT):
                undo.callback(setattr, module, _CLIENT_DEFAULT, getattr(module, _CLIENT_DEFAULT))
                setattr(module, _CLIENT_DEFAULT, environment["KUBECONFIG"])
        yield


def _set_or_unset_variable(name: str, value: str | None) -> None:
    if value is None:
        os.environ.pop(name, None)
    else:
        os.environ[name] = value
