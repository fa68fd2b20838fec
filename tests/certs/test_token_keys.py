"""Keys reach PyJWT in the form that its installed version wants."""

from types import SimpleNamespace

import jwt
from cryptography.hazmat.primitives.asymmetric import ec

from balsa_certs.token_keys import pyjwt_key

KEY = ec.derive_private_key(1234, ec.SECP256R1())


def test_a_token_is_signed_and_verified():
    token = jwt.encode({"sub": "ann"}, pyjwt_key(KEY, "ES256"), "ES256")
    assert jwt.decode(token, pyjwt_key(KEY.public_key(), "ES256"), ["ES256"]) == {"sub": "ann"}


def test_a_pyjwt_with_a_key_class_gets_a_key_that_is_bound_to_its_algorithm(monkeypatch):
    monkeypatch.setattr(jwt, "Key", SimpleNamespace(load=lambda *arguments: arguments), raising=False)
    assert pyjwt_key(KEY, "ES256") == (KEY, "ES256")


def test_an_earlier_pyjwt_gets_the_plain_key(monkeypatch):
    monkeypatch.delattr(jwt, "Key", raising=False)
    assert pyjwt_key(KEY, "ES256") is KEY
