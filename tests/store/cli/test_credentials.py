"""The endpoints and the TLS context that the store's commands derive from etcdctl's flags."""

import ssl
from argparse import Namespace

import pytest

from balsa_certs.errors import CertsError
from balsa_store.cli import credentials


def arguments(**flags) -> Namespace:
    transport = {"insecure_skip_tls_verify": False, "insecure_transport": True}
    return Namespace(
        **{"endpoints": "member:2379", "cacert": None, "cert": None, "key": None} | transport | flags
    )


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
    assert credentials.endpoints(arguments(**flags)) == [f"{scheme}://member:2379"]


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
