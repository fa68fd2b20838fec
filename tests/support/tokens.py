"""Signs JSON Web Tokens for tests."""

import jwt


def bound(key, algorithm: str = "ES256") -> jwt.PyJWK:
    """Return a key, a PEM text or a shared secret in the form that PyJWT wants."""
    implementation = jwt.get_algorithm_by_name(algorithm)
    return jwt.PyJWK(implementation.to_jwk(implementation.prepare_key(key), as_dict=True), algorithm)


def sign(claims: dict | bytes, key, algorithm: str = "ES256", headers: dict | None = None) -> str:
    """Sign the claims. Claims that are given as bytes are not checked, so they may be invalid."""
    encode = jwt.PyJWS().encode if isinstance(claims, bytes) else jwt.encode
    return encode(claims, None if algorithm == "none" else bound(key, algorithm), algorithm, headers)
