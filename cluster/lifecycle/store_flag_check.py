"""Finds values of `--flag store=...` with which Balsa could not reach its members, or the members each other.

Such a flag overrides Balsa's own, and every member gets the same value. A member would often start with it and
look healthy, so the flag has to be refused beforehand. A value that can work is accepted.
"""

from __future__ import annotations

import contextlib
import io
import ssl
from argparse import Namespace
from collections.abc import Iterator, Sequence
from urllib.parse import urlsplit

from certs import tls
from certs.errors import CertsError
from cluster.client import store_context
from cluster.cluster_spec import ClusterSpec
from cluster.components import plan
from cluster.errors import ClusterError
from cluster.home import Home
from component_base.program.process import FatalError
from store.api import config_file, flags

_LOOPBACK = "127.0.0.1"
_COVERING_HOSTS = (_LOOPBACK, "localhost", "0.0.0.0", "::")  # these accept connections to _LOOPBACK
_OF_ONE_MEMBER = ("name", "data_dir", "initial_cluster", "peer_cert_file", "peer_key_file")
_HANDSHAKE_ROUNDS = 3


def check(home: Home, spec: ClusterSpec) -> None:
    """Raise ClusterError if the user's flags for the store cannot work with this specification."""
    if not (given := spec.flags.get("store")):
        return
    members = [each for each in plan.preview(spec, home) if each.component == "store"]
    is_alone = len(members) == 1 and not spec.other_servers()
    for member in members:
        planned, actual = _parsed(member.argv[: -len(given)]), _parsed(member.argv)
        try:
            why = next(_problems(home, spec, planned, actual, is_alone), "")
        except FatalError as error:
            why = f"{error}; {_port_advice(spec)}"
        if why:
            source = f"--config-file={actual.config_file}: " if actual.config_file else ""
            raise ClusterError(f"--flag store={source}{why}; nothing was changed")


def _parsed(argv: Sequence[str]) -> Namespace:
    """Parse a member's flags as the member does. Raises ClusterError."""
    output = io.StringIO()
    try:
        with contextlib.redirect_stderr(output):
            return flags.parser().parse_args(config_file.expanded(argv))
    except SystemExit:
        complaint = output.getvalue().rpartition("error: ")[2].strip()
        raise ClusterError(f"store does not accept these flags: {complaint}; nothing was changed") from None


def _problems(
    home: Home, spec: ClusterSpec, planned: Namespace, actual: Namespace, is_alone: bool
) -> Iterator[str]:
    """Yield why a member does not work with its `actual` flags in place of those that Balsa has `planned`."""
    yield from _client_url_problems(spec, planned, actual)
    if not is_alone:
        yield from _peer_problems(home, planned, actual)
    files = (actual.cert_file, actual.key_file, actual.trusted_ca_file)
    for name in _overridden(planned, actual, "cert_file", "key_file", "trusted_ca_file")[:1]:
        if not _connects(home, *files):
            advice = "use --tls-san to add names to the members' certificates"
            yield (
                f"{_flag(name)}: Balsa's commands could not connect to the members, because they use the CA "
                f"{home.pki}/store-ca.crt and a client certificate of that CA"
                f"{f'; {advice}' if spec.is_store_only else ''}"
            )


def _client_url_problems(spec: ClusterSpec, planned: Namespace, actual: Namespace) -> Iterator[str]:
    if actual.listen_client_fd is not None:
        yield f"--listen-client-fd: the supervisor passes no socket to a member; {_port_advice(spec)}"
    listeners = flags.listen_addresses(actual.listen_client_urls, "--listen-client-urls")
    for url in flags.split(planned.listen_client_urls):
        if urlsplit(url).hostname == _LOOPBACK and not _is_served(url, listeners):
            yield f"--listen-client-urls: Balsa could not reach {planned.name} at {url}; {_port_advice(spec)}"
    for url in flags.split(actual.advertise_client_urls):
        if urlsplit(url).hostname == _LOOPBACK and not _is_served(url, listeners):
            yield f"--advertise-client-urls: {planned.name} does not listen at {url}; {_port_advice(spec)}"


def _peer_problems(home: Home, planned: Namespace, actual: Namespace) -> Iterator[str]:
    advice = "Balsa sets this flag for each member, and --stores sets the number of members"
    for name in _overridden(planned, actual, *_OF_ONE_MEMBER):
        yield f"{_flag(name)}: several members cannot have the same value; {advice}"
    own = flags.split(planned.listen_peer_urls)[0]
    if not _is_served(own, flags.listen_addresses(actual.listen_peer_urls, "--listen-peer-urls")):
        yield f"--listen-peer-urls: the other members could not reach {planned.name} at {own}; {advice}"
    files = (f"{home.pki}/store-1.crt", f"{home.pki}/store-1.key", actual.peer_trusted_ca_file)
    if _overridden(planned, actual, "peer_trusted_ca_file") and not _connects(home, *files):
        yield f"--peer-trusted-ca-file: the members' certificates are from the CA {home.pki}/store-ca.crt"


def _overridden(planned: Namespace, actual: Namespace, *names: str) -> list[str]:
    return [name for name in names if getattr(planned, name) != getattr(actual, name)]


def _flag(name: str) -> str:
    return f"--{name.replace('_', '-')}"


def _port_advice(spec: ClusterSpec) -> str:
    settings = "--port chooses the client ports, and --plain-http serves them without TLS too"
    return settings if spec.is_store_only else f"in a cluster made with --store-only, {settings}"


def _is_served(url: str, listeners: Sequence[flags.ListenAddress]) -> bool:
    """Tell whether one of the listeners accepts connections to a loopback URL. Raises FatalError."""
    (wanted,) = flags.listen_addresses(url, "--advertise-client-urls")
    return any(
        each.host in _COVERING_HOSTS and (each.port, each.has_tls) == (wanted.port, wanted.has_tls)
        for each in listeners
    )


def _connects(home: Home, cert_file: str | None, key_file: str | None, ca_file: str | None) -> bool:
    """Tell whether Balsa's client completes a TLS handshake, in memory, with a member that has these files."""
    if not (cert_file and key_file and ca_file):
        return False
    to_member, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    try:
        client = store_context(home).wrap_bio(to_client, to_member, server_hostname=_LOOPBACK)
        member = tls.server_context(cert_file, key_file, ca_file).wrap_bio(
            to_member, to_client, server_side=True
        )
        for _ in range(_HANDSHAKE_ROUNDS):
            for side in (client, member):
                with contextlib.suppress(ssl.SSLWantReadError):
                    side.do_handshake()
    except (CertsError, ssl.SSLError):
        return False
    return member.version() is not None
