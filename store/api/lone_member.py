"""Certificates between members for a store that has one member and was given none: `balsa store` by itself, for
development. They are made at each start, and nobody else has their authority, so that no other member can join."""

from __future__ import annotations

import argparse

from certs.ca import CertificateAuthority
from store.api import flags
from store.component.process import FatalError

DIRECTORY = "peer-tls"
ADDRESSES = ("127.0.0.1", "::1", "localhost")


def make_certificates(args: argparse.Namespace) -> None:
    directory = flags.data_dir(args) / DIRECTORY
    authority = CertificateAuthority.create("a store with one member")
    args.peer_cert_file, args.peer_key_file = str(directory / "peer.crt"), str(directory / "peer.key")
    args.peer_trusted_ca_file = str(directory / "ca.crt")
    try:
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        authority.write(directory / "ca.crt", directory / "ca.key")
        authority.issue_peer(args.name, ADDRESSES).write(directory / "peer.crt", directory / "peer.key")
    except OSError as error:
        raise FatalError(f"cannot write to {directory}: {error.strerror or error}") from error
