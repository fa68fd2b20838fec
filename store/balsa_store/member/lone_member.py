"""Generates peer certificates for members that were given none, for development. They are made at each start.

A store of one member has an authority that nobody else has, so that no other member can join. Members with
`http://` peer URLs on loopback share one authority of their user: they speak mutual TLS all the same, and no other
user of the machine can pass for one.
"""

from __future__ import annotations

import argparse
from pathlib import Path

from balsa_base.program import file_locks, user_directories
from balsa_base.program.process import FatalError
from balsa_certs.ca import CA_LIFETIME, CertificateAuthority
from balsa_certs.errors import CertsError
from balsa_certs.files import PUBLIC_MODE, write_atomic
from balsa_store.member import flags

DIRECTORY = "peer-tls"
ADDRESSES = ("127.0.0.1", "::1", "localhost")


def make_certificates(args: argparse.Namespace) -> None:
    """Generate this member's peer certificate and CA file, and set their paths in `args`. Raises FatalError."""
    directory = flags.data_dir(args) / DIRECTORY
    is_shared = flags.has_plain_peers(args)
    args.peer_cert_file = str(directory / "peer.crt")
    args.peer_key_file = str(directory / "peer.key")
    args.peer_trusted_ca_file = str(directory / "ca.crt")
    try:
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        authority = (
            _authority_of_user(user_directories.data() / DIRECTORY)
            if is_shared
            else CertificateAuthority.create("a store with one member")
        )
        write_atomic(directory / "ca.crt", authority.cert_pem, PUBLIC_MODE)
        leaf = authority.issue_peer(args.name, ADDRESSES, lifetime=CA_LIFETIME)  # nothing would renew it
        leaf.write(directory / "peer.crt", directory / "peer.key")
    except OSError as error:
        raise FatalError(
            f"cannot write to {error.filename or directory}: {error.strerror or error}"
        ) from error
    except CertsError as error:
        raise FatalError(str(error)) from error


def _authority_of_user(directory: Path) -> CertificateAuthority:
    """Load the CA that this user's local members share, or create it under a lock. Raises CertsError, OSError."""
    certificate = directory / "ca.crt"
    key = directory / "ca.key"
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    with file_locks.held(directory / "lock"):
        if not (certificate.exists() and key.exists()):
            CertificateAuthority.create("the stores of one user").write(certificate, key)
        return CertificateAuthority.load(certificate, key)
