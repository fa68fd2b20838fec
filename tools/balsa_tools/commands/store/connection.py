"""Connects to the store that `choice.stores` finds for a command's flags."""

import ssl
from argparse import Namespace
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from balsa_certs.errors import CertsError
from balsa_launcher.errors import NO_OWN_STORE, ClusterError, NotRunning
from balsa_launcher.home import Home
from balsa_store.client import StoreClient, etcdctl_flags
from balsa_store.client.login import Login
from balsa_tools.choice import stores
from balsa_tools.commands import selection

if TYPE_CHECKING:
    from balsa_launcher.cluster_spec import ClusterSpec


@dataclass(frozen=True, slots=True)
class Target:
    """A store, and how to reach it. Only the store of the current cluster has a `home`."""

    urls: Sequence[str]
    context: ssl.SSLContext
    login: Login | None
    timeout_s: float
    home: Home | None = None
    kubernetes_prefix: str = ""
    members: dict[str, str] = field(default_factory=dict)  # The URLs of the current cluster's members.
    spellings: dict[str, str] = field(default_factory=dict)  # How the user has typed each URL.

    def client(self, *urls: str) -> StoreClient:
        """Return a client of these URLs, or of all. Raises ClusterError."""
        try:
            return StoreClient(
                urls or self.urls,
                self.context,
                self.timeout_s,
                login=self.login,
                named_writes=self.login is None,
            )
        except ValueError as error:
            raise ClusterError(f"--endpoints: {error}") from error


def find(args: Namespace) -> Target:
    """Choose the store by the command's flags. Raises ClusterError."""
    try:
        variables, cluster = stores.find(
            etcdctl_flags.as_variables(args), is_named=bool(selection.typed_name)
        )
    except NotRunning as error:
        raise NotRunning(f"{error}. To reach another store, pass --endpoints") from error
    access = etcdctl_flags.access(args, variables)
    if cluster:
        _check_cluster(*cluster, args.member)
    if access.key and not access.cert:
        raise ClusterError("--key needs --cert")
    try:
        target = Target(
            access.urls,
            access.context(),
            access.login(),
            etcdctl_flags.timeout_s(args),
            spellings=access.spellings,
        )
    except CertsError as error:
        if cluster:  # The caller knows how to create a cluster's certificates again.
            raise
        raise ClusterError(str(error)) from error
    except ValueError as error:
        raise ClusterError(str(error)) from error
    if cluster is None:
        return target
    from balsa_launcher.store_access import StoreAccess  # A command with `--endpoints` does without it.

    home, spec = cluster
    return replace(
        target,
        home=home,
        kubernetes_prefix="" if spec.is_store_only else StoreAccess.of(home, spec).prefix,
        members={} if spec.etcd_servers else spec.store_members(),
    )


def _check_cluster(home: Home, spec: ClusterSpec, member: str) -> None:
    if not spec.etcd_servers and not home.is_running():
        from balsa_launcher import health  # A command that succeeds does not wait for this import.

        health.require(home, api=False)
    if member and spec.etcd_servers:
        raise ClusterError(f"--member: {NO_OWN_STORE}")
