"""Converts keys to the form in which PyJWT signs and verifies tokens with them."""

from __future__ import annotations

import jwt

from certs.serviceaccount import PrivateKey, PublicKey


def as_jwk(key: PrivateKey | PublicKey, algorithm: str) -> jwt.PyJWK:
    """Bind a key to one algorithm, such as ES256.

    An unknown algorithm, or one that needs another type of key, raises PyJWTError.

    PyJWT 2.16 deprecates plain keys. Its `jwt.Key` is missing from the earlier versions that Balsa supports.
    """
    try:
        fields = jwt.get_algorithm_by_name(algorithm).to_jwk(key, as_dict=True)
    except (NotImplementedError, TypeError) as error:
        raise jwt.InvalidAlgorithmError(f"the key cannot be used with {algorithm}") from error
    return jwt.PyJWK(fields, algorithm)
