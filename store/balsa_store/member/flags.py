"""Declares the flags of `balsa store`, which have etcd's names, and converts their values."""

from __future__ import annotations

import argparse
import os
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from urllib.parse import urlsplit

from balsa_base.program import durability
from balsa_base.program.flags import Parser, parse_duration
from balsa_base.program.process import FatalError
from balsa_store.api.grpc.keepalive import MIN_TIME_S
from balsa_store.auth.tokens import TOKEN_TTL_S
from balsa_store.member import etcd_flags
from balsa_store.mvcc.txn import MAX_TXN_OPS
from balsa_store.raft.storage.directory import has_log, is_newly_restored
from balsa_store.raft.storage.disk import OsDisk
from balsa_store.service import hash_check
from balsa_store.service.limits import MAX_REQUEST_BYTES, QUOTA_BYTES
from balsa_store.service.service import VERSION

# These are the verbosities of etcd's levels. Errors are always logged, since one of them says why a member exits.
_LOG_LEVELS = {"debug": 4, "info": 2, "warn": -1, "error": -2, "panic": -2, "fatal": -2}
_LARGEST_REQUEST_BYTES = 10 * 1024 * 1024  # what etcd recommends at most
_NO_SETTINGS = ("--help", "--version")  # Container images set ETCD_VERSION for other reasons.
_CLIENT_URL = "https://127.0.0.1:2379"
# Kubernetes sets these for each Service whose name begins with etcd.
_OF_A_SERVICE = re.compile(r".*_(SERVICE_HOST|SERVICE_PORT(_\w+)?|PORT(_\d+_\w+)?)")
_TEXT = """\
Run one member of a key-value store that has etcd's v3 API and is replicated by Raft. All members of a cluster need
the same --initial-cluster and --initial-cluster-token. The --name is the common name of the peer certificate.
As with etcd, a flag can also be set by its variable, such as ETCD_DATA_DIR; the command line takes precedence.
The member refuses a setting of etcd that asks for a restriction that Balsa lacks, such as ETCD_CLIENT_CRL_FILE.

`balsa store --help` lists the commands for keys, leases, members and backups."""


@cache
def parser() -> Parser:
    parser = Parser("balsa store", _TEXT)
    _member_flags(parser)
    _tls_flags(parser)
    _guest_flags(parser)
    _record_flags(parser)
    _tuning_flags(parser)
    _other_flags_of_etcd(parser)
    return parser


def of_environment(environment: Mapping[str, str]) -> list[str]:
    """Turn variables such as ETCD_DATA_DIR into flags, as etcd does; those that name no flag are left alone."""
    flags = (
        flag for flag in parser()._option_string_actions if flag.startswith("--") and flag not in _NO_SETTINGS
    )
    variables = {flag: f"ETCD_{flag[2:].upper().replace('-', '_')}" for flag in flags}
    return [f"{flag}={environment[name]}" for flag, name in variables.items() if environment.get(name)]


def unknown_variables(environment: Mapping[str, str]) -> list[str]:
    """Return the ETCD_ variables that have no effect. Raises FatalError for one that a member must not ignore."""
    unknown = []
    own = parser().flag_names().difference(_NO_SETTINGS)
    for variable, value in sorted(environment.items()):
        name = variable.removeprefix("ETCD_").lower().replace("_", "-")
        if not variable.startswith("ETCD_") or not value or f"--{name}" in own:
            continue
        if reason := etcd_flags.refusal(name, value):
            raise FatalError(f"{variable} is refused: {reason}")
        if not (etcd_flags.is_lacking(name) or _OF_A_SERVICE.fullmatch(variable)):
            unknown.append(variable)
    return unknown


def overridden(variable_flags: Sequence[str], argv: Sequence[str]) -> list[str]:
    """Return the flags that are set both by a variable and on the command line."""
    given = {word.partition("=")[0] for word in argv}
    return [name for flag in variable_flags if (name := flag.partition("=")[0]) in given]


def _other_flags_of_etcd(parser: Parser) -> None:
    add = parser.add_argument
    add(
        "--config-file",
        metavar="FILE",
        help="etcd's YAML file; all other flags and variables are then ignored",
    )
    add("--version", action="version", version=f"etcd Version: {VERSION} (Balsa's implementation of its API)")
    add(
        "--cors",
        default="",
        metavar="ORIGIN,…",
        help="origins of the web pages that may call the JSON gateway, or * for all; default: none",
    )
    add(
        "--listen-metrics-urls",
        default="",
        metavar="URL,…",
        help="further URLs that serve only /metrics and the health checks; http:// needs no certificate",
    )
    parser.add_bool(
        "--force-new-cluster",
        False,
        "make this member the only one of a new cluster with its data; the previous directory is kept",
    )
    add(
        "--corrupt-check-time",
        "--experimental-corrupt-check-time",
        type=parse_duration,
        default=hash_check.INTERVAL_S,
        metavar="DURATION",
        help="time between two comparisons of the members' hashes while this member leads; 0s turns them off",
    )
    add(
        "--auth-token-ttl",
        type=int,
        default=int(TOKEN_TTL_S),
        metavar="SECONDS",
        help="how long an unused token is valid",
    )
    add(
        "--log-level",
        dest="v",
        type=_verbosity,
        default=argparse.SUPPRESS,
        metavar="|".join(_LOG_LEVELS),
        help="least severe messages to log; errors are always logged",
    )
    add(
        "--logger",
        choices=["zap", "capnslog"],
        help="accepted as by etcd, and without effect; see --log-format",
    )


def _verbosity(level: str) -> int:
    if level not in _LOG_LEVELS:
        raise argparse.ArgumentTypeError(f"{level!r} is none of {', '.join(_LOG_LEVELS)}")
    return _LOG_LEVELS[level]


def _member_flags(parser: Parser) -> None:
    add = parser.add_argument
    add("--name", default="default", help="name of this member")
    add("--data-dir", help="directory of the log and the snapshots; default <name>.balsa")
    add(
        "--listen-client-urls",
        default="",
        metavar="URL,…",
        help=f"URLs on which this member listens for clients; default: {_CLIENT_URL}, with http:// if no "
        "certificate is given",
    )
    add(
        "--listen-client-fd",
        type=int,
        help="file descriptor of a listening socket for clients, used instead of URLs",
    )
    add(
        "--advertise-client-urls",
        default="",
        metavar="URL,…",
        help="URLs that clients are told to use; default: the same as --listen-client-urls",
    )
    add(
        "--listen-peer-urls",
        default="https://127.0.0.1:2380",
        metavar="URL,…",
        help="URLs on which this member listens for other members",
    )
    add(
        "--initial-advertise-peer-urls",
        default="",
        metavar="URL,…",
        help="URLs that other members are told to use; default: this member's URLs in --initial-cluster",
    )
    add(
        "--initial-cluster",
        default="",
        metavar="NAME=URL,…",
        help="name and peer URL of every member; default: only this member",
    )
    add(
        "--initial-cluster-state",
        choices=["new", "existing"],
        default="new",
        help="new starts a new cluster, existing joins a running one",
    )
    add(
        "--join-endpoints",
        default="",
        metavar="URL,…",
        help="client URLs of the running cluster to join; default: ask the other members",
    )
    parser.add_bool(
        "--rejoin",
        False,
        "add this member to the cluster automatically, as a new member if its data is lost",
    )
    parser.add_bool("--stay-learner", False, "with --rejoin: stay a learner until you promote this member")
    add(
        "--join-cert-file",
        default="",
        metavar="FILE",
        help="client certificate that --rejoin and --join-endpoints use; with authentication on, its common name "
        "must be a user with the role root; default: the peer certificate",
    )
    add("--join-key-file", default="", metavar="FILE", help="private key of --join-cert-file")
    add(
        "--initial-cluster-token",
        default="etcd-cluster",
        help="name that keeps clusters with the same URLs apart",
    )


def _tls_flags(parser: Parser) -> None:
    for who, prefix in (("clients", ""), ("peers", "peer-")):
        parser.add_argument(f"--{prefix}cert-file", help=f"certificate that this member presents to {who}")
        parser.add_argument(f"--{prefix}key-file", help="private key of that certificate")
        parser.add_argument(f"--{prefix}trusted-ca-file", help=f"CA of the certificates of {who}")
    parser.add_bool(
        "--client-cert-auth",
        None,
        "let a certificate's common name identify a user; default: true with --trusted-ca-file, which always "
        "requires a certificate",
    )
    parser.add_bool(
        "--peer-client-cert-auth", True, "accepted as by etcd; members always require certificates"
    )


def _guest_flags(parser: Parser) -> None:
    add = parser.add_argument
    add(
        "--guest-ca-file",
        default="",
        metavar="FILE",
        help="CA of the certificates of guests, which are clients that cannot administer the store",
    )
    add(
        "--guest-denied-prefixes",
        default="",
        metavar="PREFIX,…",
        help="key prefixes that guests can neither read nor write, even while authentication is off",
    )
    add(
        "--guest-host",
        default="",
        metavar="NAME",
        help="host name that guests see in the members' client URLs, in place of a loopback address",
    )


def _record_flags(parser: Parser) -> None:
    parser.add_bool(
        "--record-requests",
        False,
        "keep a record of the clients' requests, without values, for `balsa store requests` and `balsa history`",
    )
    parser.add_argument(
        "--nodes-dir",
        default="",
        metavar="DIR",
        help="directory with the root directories of this machine's nodes, by which pods are known by their names",
    )


def _tuning_flags(parser: Parser) -> None:
    add = parser.add_argument
    add(
        "--heartbeat-interval",
        type=int,
        default=100,
        metavar="MS",
        help="time between two heartbeats of the leader; an idle leader waits half an election timeout",
    )
    add(
        "--election-timeout",
        type=int,
        default=1000,
        metavar="MS",
        help="time without a leader after which an election starts",
    )
    add("--snapshot-count", type=int, default=10_000, help="number of log entries between two snapshots")
    add(
        "--quota-backend-bytes",
        type=int,
        default=QUOTA_BYTES,
        help="size of the data beyond which writes are refused; a negative value turns the quota off",
    )
    add(
        "--max-request-bytes",
        type=int,
        default=MAX_REQUEST_BYTES,
        help="largest size of a request, up to 10 MiB",
    )
    add(
        "--max-txn-ops", type=int, default=MAX_TXN_OPS, help="largest number of operations in one transaction"
    )
    add(
        "--max-concurrent-connections",
        type=int,
        default=4096,
        help="largest number of client connections",
    )
    add(
        "--grpc-keepalive-min-time",
        type=parse_duration,
        default=MIN_TIME_S,
        metavar="DURATION",
        help="shortest time allowed between two pings of a client",
    )
    add(
        "--auto-compaction-mode",
        choices=["periodic", "revision"],
        default="periodic",
        help="unit of --auto-compaction-retention: a time or a number of revisions",
    )
    add(
        "--metrics",
        choices=["basic", "extensive"],
        default="basic",
        help="extensive adds the duration of calls",
    )
    add(
        "--auto-compaction-retention",
        default="0",
        help="how much history is kept: hours, a duration, or a number of revisions; 0 keeps all",
    )
    add(
        "--watch-progress-notify-interval",
        type=parse_duration,
        default=600.0,
        metavar="DURATION",
        help="time between two progress notifications of an idle watch",
    )


@dataclass(frozen=True, slots=True)
class Retention:
    """Keep what is younger than `period_s`, or the last `revisions`; if both are None, nothing is compacted."""

    period_s: float | None = None
    revisions: int | None = None


LOOPBACK = ("127.0.0.1", "::1", "localhost")


@dataclass(frozen=True, slots=True)
class ListenAddress:
    host: str
    port: int
    has_tls: bool = True


def listen_addresses(urls: str, flag: str) -> list[ListenAddress]:
    """Parse a flag's list of URLs. Raises FatalError."""
    return [_address(url, flag) for url in split(urls)]


def client_listeners(args: argparse.Namespace) -> dict[tuple[str, int], set[str]]:
    """Return the schemes that each host and port of --listen-client-urls serves. As in etcd, one port can serve
    both http and https. Raises FatalError."""
    schemes: dict[tuple[str, int], set[str]] = {}
    for address in listen_addresses(args.listen_client_urls, "--listen-client-urls"):
        schemes.setdefault((address.host, address.port), set()).add("https" if address.has_tls else "http")
    return schemes


def metrics_addresses(args: argparse.Namespace) -> list[ListenAddress]:
    """Parse --listen-metrics-urls. Raises FatalError."""
    return listen_addresses(args.listen_metrics_urls, "--listen-metrics-urls")


def _address(url: str, flag: str) -> ListenAddress:
    parts = urlsplit(url)
    try:
        port = parts.port
    except ValueError:
        port = None
    if parts.scheme not in ("https", "http") or not parts.hostname or port is None:
        raise FatalError(f"{flag}: {url!r} is not https://HOST:PORT")
    return ListenAddress(parts.hostname, port, parts.scheme == "https")


def initial_cluster(args: argparse.Namespace) -> Mapping[str, Sequence[str]]:
    """Return the peer URLs of each member by name. One name may be given several times for several URLs, as in
    etcd.
    """
    text = args.initial_cluster
    if not text:
        return {args.name: split(args.initial_advertise_peer_urls or args.listen_peer_urls)}
    members: dict[str, list[str]] = {}
    for pair in split(text):
        name, equals, url = pair.partition("=")
        if not equals or not name or not url:
            raise FatalError(f"--initial-cluster: {pair!r} is not NAME=URL")
        members.setdefault(name, []).append(url)
    if args.name not in members:
        raise FatalError(f"--initial-cluster does not name this member, {args.name!r}")
    if len({tuple(sorted(urls)) for urls in members.values()}) < len(members):
        raise FatalError("--initial-cluster: two members have the same URL")
    return members


def retention(args: argparse.Namespace) -> Retention:
    text = str(args.auto_compaction_retention)
    try:
        if args.auto_compaction_mode == "revision":
            return Retention(revisions=int(text) or None)
        # a bare number counts hours, as in etcd
        period_s = int(text) * 3600.0 if text.isdigit() else parse_duration(text)
    except (ValueError, argparse.ArgumentTypeError) as error:
        raise FatalError(f"--auto-compaction-retention: {error}") from error
    return Retention(period_s=period_s or None)


def _complete(args: argparse.Namespace) -> None:
    """Set the defaults that depend on other flags. A member without certificates serves this machine by HTTP."""
    if args.client_cert_auth is None:
        args.client_cert_auth = bool(args.trusted_ca_file)
    given = (args.cert_file, args.key_file, args.trusted_ca_file)
    if not args.listen_client_urls:
        args.listen_client_urls = _CLIENT_URL if any(given) else _CLIENT_URL.replace("https", "http")


def check(args: argparse.Namespace) -> None:
    """Fill in the defaults that depend on other flags, and validate the flags together. Raises FatalError."""
    _complete(args)
    if joins(args) and not args.join_endpoints and len(initial_cluster(args)) == 1:
        raise FatalError(
            "--initial-cluster-state=existing needs to know whom to ask: name the other members in "
            "--initial-cluster, or give their client URLs in --join-endpoints"
        )
    # Each of these settings relies on the clients' certificates.
    for name in ("client_cert_auth", "guest_ca_file", "record_requests"):
        if getattr(args, name) and not args.trusted_ca_file:
            raise FatalError(f"--{name.replace('_', '-')} needs --trusted-ca-file")
    if bool(args.join_cert_file) != bool(args.join_key_file):
        raise FatalError("--join-cert-file and --join-key-file must be given together")
    if (args.guest_denied_prefixes or args.guest_host) and not args.guest_ca_file:
        raise FatalError("--guest-denied-prefixes and --guest-host need --guest-ca-file")
    if args.record_requests and not has_tls_clients(args):
        raise FatalError(
            "--record-requests needs an https:// client URL, since only a client certificate can read it"
        )
    retention(args)
    args.max_request_bytes = min(args.max_request_bytes, _LARGEST_REQUEST_BYTES)
    if any(address.has_tls for address in metrics_addresses(args)) or has_tls_clients(args):
        _check_files(args, ("cert_file", "key_file"), "clients connect by TLS")
    if not (is_alone(args) or has_plain_peers(args)):
        peer_files = ("peer_cert_file", "peer_key_file", "peer_trusted_ca_file")
        _check_files(args, peer_files, "other members connect by mutual TLS")


def _check_files(args: argparse.Namespace, names: Sequence[str], reason: str) -> None:
    for name in names:
        if not getattr(args, name):
            raise FatalError(f"--{name.replace('_', '-')} is needed: {reason}")


def has_tls_clients(args: argparse.Namespace) -> bool:
    """Tell whether any client listener uses TLS. Raises FatalError."""
    addresses = listen_addresses(args.listen_client_urls, "--listen-client-urls")
    return args.listen_client_fd is not None or any(address.has_tls for address in addresses)


def is_alone(args: argparse.Namespace) -> bool:
    """Tell whether this is a new store of one member that was given no peer certificates, and so needs none."""
    is_one = args.initial_cluster_state == "new" and len(initial_cluster(args)) == 1
    return is_one and not _has_peer_files(args)


def has_plain_peers(args: argparse.Namespace) -> bool:
    """Tell whether all members have `http://` peer URLs on loopback, and no peer certificates were given."""
    urls = [urlsplit(url) for member_urls in initial_cluster(args).values() for url in member_urls]
    is_local = all(url.scheme == "http" and url.hostname in LOOPBACK for url in urls)
    listens = (urlsplit(url).hostname in LOOPBACK for url in split(args.listen_peer_urls))
    return is_local and all(listens) and not _has_peer_files(args)


def _has_peer_files(args: argparse.Namespace) -> bool:
    return any((args.peer_cert_file, args.peer_key_file, args.peer_trusted_ca_file))


def joins(args: argparse.Namespace) -> bool:
    """Tell whether this is the first start of a member that was added to a running cluster."""
    if args.initial_cluster_state != "existing":
        return False
    return not (has_log(data_dir(args), OsDisk()) or is_newly_restored(data_dir(args), OsDisk()))


def data_dir(args: argparse.Namespace) -> Path:
    return Path(args.data_dir or f"{args.name}.balsa")


def choose_durability(args: argparse.Namespace) -> None:
    """Turn fsync off if `balsa bench` asks for that, and this member's cluster is deleted when its owner ends.

    It is no flag, so that no configuration of a lasting store can have it.
    """
    home = os.environ.get(durability.NO_FSYNC_VARIABLE)
    if (
        home
        and Path(home, "owner").exists()
        and data_dir(args).resolve().is_relative_to(Path(home).resolve())
    ):
        durability.turn_off()


def split(text: str) -> list[str]:
    return [part.strip() for part in text.split(",") if part.strip()]


def extra_request_bytes(args: argparse.Namespace) -> int:
    """Return by how many bytes --max-request-bytes exceeds its default; the transports' limits grow by that."""
    return max(int(args.max_request_bytes) - MAX_REQUEST_BYTES, 0)
