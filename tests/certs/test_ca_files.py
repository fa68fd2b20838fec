"""A CA is loaded only with its own key."""

import pytest

from balsa_certs.ca import CertificateAuthority
from balsa_certs.errors import Unreadable


def test_a_ca_with_the_key_of_another_is_refused(tmp_path):
    for name in ("own", "other"):
        CertificateAuthority.create(name).write(tmp_path / f"{name}.crt", tmp_path / f"{name}.key")
    with pytest.raises(Unreadable, match=r"other\.key is not the key of the CA"):
        CertificateAuthority.load(tmp_path / "own.crt", tmp_path / "other.key")
