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


@pytest.mark.parametrize(("file", "expected"), [("other", ["other"]), ("absent", [])])
def test_a_variable_replaces_the_bundle(trusted, monkeypatch, tmp_path, file, expected):
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / file))
    assert trusted() == expected


@pytest.mark.parametrize(
    ("variable", "expected"),
    [
        ("SSL_CERT_FILE", {"cafile": "/own", "capath": "/etc/ssl/certs"}),
        ("SSL_CERT_DIR", {"cafile": "/", "capath": "/own"}),
    ],
)
def test_each_variable_replaces_only_its_own_location(trusted, monkeypatch, variable, expected):
    monkeypatch.setattr(trust, "_BUNDLES", ["/"])
    monkeypatch.setenv(variable, "/own")
    locations = {}
    trust.load(Mock(verify_flags=0, load_verify_locations=locations.update))
    assert locations == expected


def test_a_named_file_replaces_all_others(trusted, tmp_path):
    assert trusted(tmp_path / "other") == ["other"]
    with pytest.raises(FileNotFoundError):
        trusted(tmp_path / "absent")
