"""The part of the pytest plugin that manages the store. It is used once a test has asked for one."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import cache
from pathlib import Path

import pytest

from balsa_cluster.cluster import Cluster
from balsa_cluster.store import BlockingStore, connect
from balsa_cluster.store.connection import _exported

_PREFIX = "ETCDCTL_"
_CLEANUP_TIMEOUT_S = 60.0  # the test may have killed all members


@contextmanager
def running(home: Path) -> Iterator[Cluster]:
    """Run a store-only cluster while the block runs. Environment variables stay as they are, since they may point
    to the cluster of the `balsa_cluster` fixture.
    """
    cluster = Cluster("--store-only", home=home)
    try:
        cluster.start()
        yield cluster
    finally:
        cluster.stop()


@contextmanager
def connected(cluster: Cluster) -> Iterator[BlockingStore]:
    """Yield a connection to the store, with etcdctl's variables pointing to it, and delete all keys afterwards."""
    try:
        with _pointing_to(_etcdctl_variables(cluster)), connect() as store:
            yield store
    finally:
        cluster.resume()
        with _pointing_to(_etcdctl_variables(cluster)), connect(timeout_s=_CLEANUP_TIMEOUT_S) as store:
            store.delete("", prefix=True)


@cache
def _etcdctl_variables(cluster: Cluster) -> dict[str, str]:
    return {name: each for name, each in _exported(cluster.balsa("env")).items() if name.startswith(_PREFIX)}


@contextmanager
def _pointing_to(variables: Mapping[str, str]) -> Iterator[None]:
    """Set these environment variables while the block runs, and unset etcdctl's other ones, which would be meant
    for another store.
    """
    with pytest.MonkeyPatch.context() as patch:
        for name in [each for each in os.environ if each.startswith(_PREFIX)]:
            patch.delenv(name)
        for name, value in variables.items():
            patch.setenv(name, value)
        yield
