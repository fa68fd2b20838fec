"""The endpoints and certificates that the store's commands use, from etcdctl's flags and variables."""

from __future__ import annotations

import argparse
import os
import ssl

from balsa_base.program.process import FatalError
from balsa_certs.tls import client_context, client_context_of, load_chain
from balsa_store.client import etcdctl_flags
from balsa_store.member.flags import split


def add_flags(parser: argparse.ArgumentParser) -> None:
    env = os.environ.get
    parser.add_argument(
        *("--endpoints", "--endpoint"),
        default=env("ETCDCTL_ENDPOINTS", "https://127.0.0.1:2379"),
        metavar="URL,…",
        help="client URLs of the members (variable: ETCDCTL_ENDPOINTS)",
    )
    parser.add_argument(
        "--cacert",
        default=env("ETCDCTL_CACERT"),
        help="CA of the members' certificates (variable: ETCDCTL_CACERT)",
    )
    parser.add_argument(
        "--cert", default=env("ETCDCTL_CERT"), help="client certificate (variable: ETCDCTL_CERT)"
    )
    parser.add_argument(
        "--key",
        default=env("ETCDCTL_KEY"),
        help="private key of the client certificate (variable: ETCDCTL_KEY)",
    )


def endpoints(args: argparse.Namespace) -> list[str]:
    """Return the URLs of the members, each with a scheme and a host."""
    is_tls = bool(args.cacert or args.cert or args.insecure_skip_tls_verify or not args.insecure_transport)
    return [etcdctl_flags.url(each, is_tls) for each in split(args.endpoints)]


def context(args: argparse.Namespace) -> ssl.SSLContext:
    """Build a client's TLS context from the flags. Raises FatalError, CertsError."""
    if args.insecure_skip_tls_verify:
        unverified = client_context_of()
        unverified.check_hostname, unverified.verify_mode = False, ssl.CERT_NONE
        if args.cert:
            load_chain(unverified, args.cert, args.key or args.cert)
        return unverified
    if not args.cacert:
        raise FatalError(
            "--cacert is required, because members accept only TLS connections with certificates "
            "on both sides"
        )
    return client_context(args.cacert, args.cert, args.key)
