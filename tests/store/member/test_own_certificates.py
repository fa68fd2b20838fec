"""Whom a member trusts that was given no peer certificates."""

from pathlib import Path

import pytest
from cryptography import x509

from balsa_base.program import user_directories
from balsa_store.member import flags, own_certificates, settings, urls
from balsa_store.member.settings import PeerTrust


@pytest.fixture
def authority_of(tmp_path, monkeypatch):
    monkeypatch.setattr(user_directories, "data", lambda: tmp_path / "user")

    def start(name, trust):
        words = [f"--name={name}", f"--data-dir={tmp_path / name}", "--listen-peer-urls=http://localhost:1"]
        own_certificates.make_for_peers(args := flags.parser().parse(words), trust)
        return (
            x509.load_pem_x509_certificate(Path(args.peer_trusted_ca_file).read_bytes())
            .public_key()
            .public_numbers()
        )

    return start


def test_a_own_certificates_trusts_an_authority_that_nobody_else_has(authority_of):
    shared = authority_of("a", PeerTrust.USER)
    assert len({shared, *(authority_of(name, PeerTrust.NOBODY) for name in "bc")}) == 3


@pytest.mark.parametrize("lost", ["ca.crt", "ca.key"])
def test_the_local_members_of_a_user_share_an_authority_while_it_is_whole(authority_of, tmp_path, lost):
    shared = authority_of("a", PeerTrust.USER)
    assert authority_of("b", PeerTrust.USER) == shared
    (tmp_path / "user" / settings.PEER_DIRECTORY / lost).unlink()
    assert authority_of("c", PeerTrust.USER) != shared


def test_open_members_derive_one_authority_that_no_other_member_trusts(authority_of):
    derived = authority_of("a", PeerTrust.ANYBODY)
    assert authority_of("b", PeerTrust.ANYBODY) == derived
    assert derived not in (authority_of("c", PeerTrust.USER), authority_of("d", PeerTrust.NOBODY))


def hosts_in(path):
    extensions = x509.load_pem_x509_certificate(Path(path).read_bytes()).extensions
    names = extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    return {str(name.value) for name in names} - set(urls.LOOPBACK)


@pytest.mark.usefixtures("authority_of")
def test_a_certificate_names_the_hosts_that_others_check(tmp_path):
    words = "--listen-peer-urls=http://127.0.0.2:1 --listen-client-urls=https://a.example:1,unixs://socket"
    args = flags.parser().parse([f"--data-dir={tmp_path}", *words.split()])
    own_certificates.make_for_clients(args)
    assert hosts_in(args.cert_file) == {"a.example"}
    own_certificates.make_for_peers(args, PeerTrust.USER)
    assert hosts_in(args.peer_cert_file) == {"127.0.0.2"}
    own_certificates.make_for_peers(args, PeerTrust.ANYBODY)
    assert hosts_in(args.peer_cert_file) == set()


@pytest.mark.parametrize("trust", [PeerTrust.NOBODY, PeerTrust.USER, PeerTrust.ANYBODY])
def test_a_member_keeps_its_peers_when_it_restarts_without_the_initial_flags(authority_of, tmp_path, trust):
    authority_of("a", trust)
    words = [f"--data-dir={tmp_path / 'a'}", "--listen-peer-urls=http://0.0.0.0:1"]
    assert settings.peer_trust(flags.parser().parse(words)) is trust
