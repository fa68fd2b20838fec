"""The endpoints and the TLS context that the store's commands derive from etcdctl's flags."""

import ssl
from argparse import ArgumentParser

import pytest

from balsa_base.program.process import FatalError
from balsa_certs.errors import CertsError
from balsa_store.cli import credentials
from balsa_store.client.access import Access
from balsa_store.client.login import Login


def arguments(**flags) -> Access:
    return Access("member:2379", **flags)


def parsed(*words: str) -> Access:
    credentials.add_flags(parser := ArgumentParser(), 1)
    return credentials.access(parser.parse_args(words))


@pytest.mark.parametrize("endpoints", ["", " , "])
def test_an_empty_list_of_endpoints_is_refused(monkeypatch, endpoints):
    monkeypatch.setenv("ETCDCTL_ENDPOINTS", "another:2379")
    with pytest.raises(FatalError, match="--endpoints names no member"):
        parsed("--endpoints", endpoints)


def test_flags_take_precedence_over_variables_and_an_exported_user_is_left_out(monkeypatch):
    for name in ("ENDPOINTS", "CACERT", "CERT", "KEY", "USER", "PASSWORD"):
        monkeypatch.setenv(f"ETCDCTL_{name}", name)
    access = parsed("--endpoints=a", "--endpoint=b", "--cert=mine")
    assert access == Access("a,b", "CACERT", "mine", "KEY", "", "PASSWORD")


def test_without_the_flag_the_endpoints_come_from_the_variable(monkeypatch):
    monkeypatch.setenv("ETCDCTL_ENDPOINTS", "https://another:2379")
    assert parsed().urls == ["https://another:2379"]


def test_an_endpoint_keeps_its_scheme_and_a_bare_port_is_on_loopback():
    assert Access("https://member:2379,:2379").urls == ["https://member:2379", "http://127.0.0.1:2379"]


def test_only_an_access_with_a_user_logs_in():
    assert arguments(user="root:secret").login() == Login("root", "secret")
    assert arguments(password="secret").login() is None


def test_an_access_shows_no_password():
    assert "secret" not in repr(Access("member", user="root:secret", password="secret"))


@pytest.mark.parametrize(
    ("flags", "scheme"),
    [
        ({}, "http"),
        ({"cacert": "ca.crt"}, "https"),
        ({"cert": "client.crt"}, "https"),
        ({"insecure_skip_tls_verify": True}, "https"),
        ({"insecure_transport": False}, "https"),
    ],
)
def test_any_tls_flag_turns_on_tls_for_an_endpoint_without_a_scheme(flags, scheme):
    assert arguments(**flags).urls == [f"{scheme}://member:2379"]


def test_without_a_ca_the_systems_authorities_are_trusted(tls, tmp_path, monkeypatch):
    monkeypatch.setenv("SSL_CERT_FILE", str(tls.ca))
    monkeypatch.setenv("SSL_CERT_DIR", str(tmp_path))
    context = arguments().context()
    assert context.verify_mode is ssl.CERT_REQUIRED
    assert context.get_ca_certs() == arguments(cacert=tls.ca).context().get_ca_certs() != []


def test_skipping_verification_does_not_read_the_ca(tmp_path):
    context = arguments(insecure_skip_tls_verify=True, cacert=tmp_path / "missing").context()
    assert context.verify_mode is ssl.CERT_NONE


def test_skipping_verification_needs_no_ca_and_no_client_certificate():
    context = credentials.context(arguments(insecure_skip_tls_verify=True))
    assert context.verify_mode is ssl.CERT_NONE


def test_skipping_verification_still_loads_the_client_certificate_and_its_key(tls, tmp_path):
    combined = tmp_path / "combined.pem"
    combined.write_bytes(tls.cert.read_bytes() + tls.key.read_bytes())
    credentials.context(arguments(insecure_skip_tls_verify=True, cert=tls.cert, key=tls.key))
    credentials.context(arguments(insecure_skip_tls_verify=True, cert=combined))
    with pytest.raises(CertsError, match="cannot use the certificate"):
        credentials.context(arguments(insecure_skip_tls_verify=True, cert=tls.cert))
