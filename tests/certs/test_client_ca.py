"""A file of client CAs that is replaced while it is in use."""

import pytest

from certs.ca import CertificateAuthority
from certs.client_ca import ClientCaFile
from certs.errors import Unreadable


def test_only_a_usable_file_replaces_the_authorities(tmp_path):
    old, new = CertificateAuthority.create("old"), CertificateAuthority.create("new")
    (path := tmp_path / "ca.crt").write_bytes(old.cert_pem)
    file = ClientCaFile(path)
    held = file.authorities
    assert not file.check()
    path.write_bytes(new.cert_pem[:100])
    assert not file.check()
    path.unlink()
    assert not file.check()
    assert (held, file.pem) == ([old.certificate], old.cert_pem.decode())
    path.write_bytes(new.cert_pem)
    assert file.check()
    assert (held, file.pem) == ([new.certificate], new.cert_pem.decode())


@pytest.mark.parametrize("name", ["missing", "empty"])
def test_an_unusable_file_is_refused_at_the_start(tmp_path, name):
    (tmp_path / "empty").touch()
    with pytest.raises(Unreadable, match=f"cannot read the CA .*{name}"):
        ClientCaFile(tmp_path / name)
