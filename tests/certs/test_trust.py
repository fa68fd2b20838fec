"""Which certificate authorities a client trusts if it is given none."""

import ssl
from unittest.mock import Mock

import pytest

from balsa_certs import trust
from tests.certs.hierarchy import issue


@pytest.fixture
def trusted(tmp_path, monkeypatch):
    """Return a function that lists the trusted authorities, on a machine whose Python brings its own."""
    for name in ("machine", "other", "python"):
        (tmp_path / name).write_bytes(issue(name, ca=True).pem)
    monkeypatch.setattr(trust, "_BUNDLES", [tmp_path / name for name in ("absent", "machine", "other")])
    monkeypatch.delenv("SSL_CERT_FILE", raising=False)
    monkeypatch.delenv("SSL_CERT_DIR", raising=False)

    def names(ca_file=None):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_default_certs = Mock(
            side_effect=lambda: context.load_verify_locations(tmp_path / "python")
        )
        trust.load(context, ca_file)
        return [authority["subject"][-1][0][1] for authority in context.get_ca_certs()]

    return names


def test_the_machines_bundle_replaces_that_of_python(trusted):
    assert trusted() == ["machine"]


def test_a_machine_without_a_known_bundle_uses_that_of_python(trusted, monkeypatch):
    monkeypatch.setattr(trust, "_BUNDLES", trust._BUNDLES[:1])
    assert trusted() == ["python"]


@pytest.mark.parametrize("variable", ["SSL_CERT_FILE", "SSL_CERT_DIR"])
def test_the_variables_of_openssl_are_left_to_openssl(trusted, monkeypatch, variable):
    monkeypatch.setenv(variable, "/somewhere")
    assert trusted() == ["python"]


def test_a_named_file_replaces_all_others(trusted, tmp_path):
    assert trusted(tmp_path / "other") == ["other"]
    with pytest.raises(FileNotFoundError):
        trusted(tmp_path / "absent")
