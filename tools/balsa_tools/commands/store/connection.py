"""Connects to the store that `choice.stores` finds for a command's flags."""

from __future__ import annotations

import ssl
from argparse import Namespace
from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from balsa_certs import tls
from balsa_certs.errors import CertsError
from balsa_launcher import health
from balsa_launcher.cluster_spec import ClusterSpec
from balsa_launcher.errors import NO_OWN_STORE, ClusterError, NotRunning
from balsa_launcher.home import Home
from balsa_launcher.store_access import StoreAccess
from balsa_store.client import StoreClient, etcdctl_flags
from balsa_store.client.login import Login
from balsa_tools.choice import stores
from balsa_tools.commands import selection
from balsa_tools.store_variables import ENDPOINTS

_FLAGS = {
    "ETCDCTL_CACERT": "cacert",
    "ETCDCTL_CERT": "cert",
    "ETCDCTL_KEY": "key_file",
    "ETCDCTL_USER": "user",
    "ETCDCTL_PASSWORD": "password",
}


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
    given = {name: getattr(args, flag) for name, flag in _FLAGS.items()} | {
        ENDPOINTS: ",".join(args.endpoints or ())
    }
    flags = {name: value for name, value in given.items() if value}
    try:
        variables, cluster = stores.find(flags, is_named=bool(selection.typed_name))
    except NotRunning as error:
        raise NotRunning(f"{error}. To reach another store, pass --endpoints") from error
    cacert, cert, key, user, password = (variables.get(name, "") for name in _FLAGS)
    is_tls = bool(cacert or cert or args.insecure_skip_tls_verify or not args.insecure_transport)
    spellings = {etcdctl_flags.url(word, is_tls): word.strip() for word in variables[ENDPOINTS].split(",")}
    if cluster:
        _check_cluster(*cluster, args.member)
    try:
        context = _context(cacert, cert, key, args.insecure_skip_tls_verify)
    except CertsError as error:
        if cluster:  # The caller knows how to create a cluster's certificates again.
            raise
        raise ClusterError(str(error)) from error
    timeout_s = float(max(args.command_timeout, args.dial_timeout))
    target = Target(list(spellings), context, _login(user, password), timeout_s, spellings=spellings)
    if cluster is None:
        return target
    home, spec = cluster
    return replace(
        target,
        home=home,
        kubernetes_prefix="" if spec.is_store_only else StoreAccess.of(home, spec).prefix,
        members={} if spec.etcd_servers else spec.store_members(),
    )


def _check_cluster(home: Home, spec: ClusterSpec, member: str) -> None:
    if not spec.etcd_servers and not home.is_running():
        health.require(home, api=False)
    if member and spec.etcd_servers:
        raise ClusterError(f"--member: {NO_OWN_STORE}")


def _context(cacert: str, cert: str, key: str, is_insecure: bool) -> ssl.SSLContext:
    if key and not cert:
        raise ClusterError("--key needs --cert")
    context = tls.client_context(cacert) if cacert else tls.client_context_of()
    if cert:
        tls.load_chain(context, cert, key or cert)
    if is_insecure:
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


def _login(user: str, password: str) -> Login | None:
    try:
        return Login.from_flags(user, password) if user else None
    except ValueError as error:
        raise ClusterError(str(error)) from error
