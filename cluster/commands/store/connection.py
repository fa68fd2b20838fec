"""Finds the store that a command is meant for, and connects to it.

`--endpoints` comes first, and then the current cluster. `ETCDCTL_ENDPOINTS` counts only if there is no cluster,
so that a variable which was set for etcdctl never redirects a script. Of the other variables, only the login
applies to the current cluster, and only if `ETCDCTL_ENDPOINTS` does not name another store.
"""

from __future__ import annotations

import os
import ssl
import sys
from argparse import Namespace
from collections.abc import Sequence
from dataclasses import dataclass, field

from certs import tls
from certs.errors import CertsError
from cluster import health, store_variables
from cluster.commands import selection
from cluster.errors import NO_OWN_STORE, ClusterError, NotRunning
from cluster.home import Home
from cluster.state import spec_file
from cluster.store_access import StoreAccess
from store.client import StoreClient, etcdctl_flags
from store.client.login import Login

_CREDENTIALS = ("cacert", "cert", "key_file", "user", "password")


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
    if args.endpoints:
        return _elsewhere(args, ",".join(args.endpoints))
    try:
        home, spec = spec_file.existing()
    except NotRunning as error:
        if (endpoints := os.environ.get("ETCDCTL_ENDPOINTS")) and not selection.typed_name:
            return _elsewhere(args, endpoints)
        raise NotRunning(f"{error}. To reach another store, pass --endpoints") from error
    if not spec.etcd_servers and not home.is_running():
        health.require(home, api=False)
    if args.member and spec.etcd_servers:
        raise ClusterError(f"--member: {NO_OWN_STORE}")
    access = StoreAccess.of(home, spec)
    cert, key = (
        (args.cert, args.key_file) if args.cert or args.key_file else (access.certfile, access.keyfile)
    )
    return Target(
        access.endpoints,
        _context(args.cacert or access.cafile, cert, key, args.insecure_skip_tls_verify),
        _login(args.user, args.password) or _exported_login(args, access) or access.login(),
        _timeout_s(args),
        home,
        "" if spec.is_store_only else access.prefix,
        {} if spec.etcd_servers else spec.store_members(),
    )


def _elsewhere(args: Namespace, endpoints: str) -> Target:
    variables = store_variables.for_flags(os.environ, ["--endpoints", endpoints])
    cacert, cert, key, user, password = (
        getattr(args, name) or variables.get(f"ETCDCTL_{name.removesuffix('_file').upper()}", "")
        for name in _CREDENTIALS
    )
    is_tls = bool(cacert or cert or args.insecure_skip_tls_verify or not args.insecure_transport)
    spellings = {etcdctl_flags.url(word, is_tls): word.strip() for word in endpoints.split(",")}
    try:
        context = _context(cacert, cert, key, args.insecure_skip_tls_verify)
    except CertsError as error:
        raise ClusterError(str(error)) from error
    return Target(list(spellings), context, _login(user, password), _timeout_s(args), spellings=spellings)


def _timeout_s(args: Namespace) -> float:
    return float(max(args.command_timeout, args.dial_timeout))


def _exported_login(args: Namespace, access: StoreAccess) -> Login | None:
    """Return the login of `ETCDCTL_USER`, unless it belongs to another store or to another client certificate."""
    user = store_variables.without_foreign(os.environ).get("ETCDCTL_USER", "")
    if not user or args.cert or store_variables.names_another_store(os.environ, access.servers):
        return None
    password = args.password or os.environ.get("ETCDCTL_PASSWORD", "")
    if not password and ":" not in user:
        print("warning: ETCDCTL_USER is ignored, because it has no password", file=sys.stderr)
        return None
    return _login(user, password)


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
