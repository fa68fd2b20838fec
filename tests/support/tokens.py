"""Signs JSON Web Tokens for tests."""

import jwt

from balsa_certs.token_keys import pyjwt_key


def sign(claims: dict | bytes, key, algorithm: str = "ES256", headers: dict | None = None) -> str:
    """Sign the claims. Claims that are given as bytes are not checked, so they may be invalid."""
    encode = jwt.PyJWS().encode if isinstance(claims, bytes) else jwt.encode
    return encode(claims, None if algorithm == "none" else pyjwt_key(key, algorithm), algorithm, headers)
