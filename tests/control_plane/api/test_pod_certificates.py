"""What a PodCertificateRequest, its status and its volume source may say."""

from __future__ import annotations

import base64
import time
from datetime import UTC, datetime
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

from balsa_control_plane.api import meta
from balsa_control_plane.api.meta import Object
from balsa_control_plane.api.validation import validate_create, validate_update
from tests.control_plane.api.samples import pod, stored

KIND = "podcertificaterequests.certificates.k8s.io"
SOURCE = {"signerName": "a.b/c", "keyType": "ED25519", "credentialBundlePath": "p"}


def stub(key: Any = None) -> str:
    made = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([]))
    signed = made.sign(key or ed25519.Ed25519PrivateKey.generate(), hashes.SHA256() if key else None)
    return base64.b64encode(signed.public_bytes(serialization.Encoding.DER)).decode()


SPEC = {
    "signerName": "a.b/c",
    "stubPKCS10Request": stub(),
    **{f"{part}{key}": "a" for part in ("pod", "serviceAccount", "node") for key in ("Name", "UID")},
}


def ended(type_: str) -> Object:
    condition = {"type": type_, "status": "True", "reason": "Because", "message": ""}
    return {"conditions": [condition | {"lastTransitionTime": meta.rfc3339(0)}]}


def issued(spec: Object, now_s: float, life_s: int = 3600, host: str = "a.b") -> Object:
    """Return the status with which a signer answers."""
    key = x509.load_der_x509_csr(base64.b64decode(spec["stubPKCS10Request"])).public_key()
    start, end = (datetime.fromtimestamp(int(now_s) + each, UTC) for each in (0, life_s))
    name = x509.Name.from_rfc4514_string("CN=signer")
    made = x509.CertificateBuilder(name, name, key, 1, start, end)
    made = made.add_extension(x509.SubjectAlternativeName([x509.DNSName(host)]), False)
    chain = made.sign(ed25519.Ed25519PrivateKey.generate(), None).public_bytes(serialization.Encoding.PEM)
    offsets_s = {"notBefore": 0, "beginRefreshAt": 600, "notAfter": life_s}
    stamps = {key: meta.rfc3339(int(now_s) + each) for key, each in offsets_s.items()}
    return {**ended("Issued"), **stamps, "certificateChain": chain.decode()}


def request(**spec: Any) -> Any:
    return stored(KIND, {"metadata": {"name": "r", "namespace": "default"}, "spec": SPEC | spec})


def assert_only(found: list[Any], words: str) -> None:
    assert [words in str(each) for each in found] == ([True] if words else []), found


@pytest.mark.parametrize(
    ("spec", "words"),
    [
        ({}, ""),
        ({"stubPKCS10Request": stub(ec.generate_private_key(ec.SECP521R1()))}, ""),
        ({"stubPKCS10Request": stub(ec.generate_private_key(ec.SECP224R1()))}, "must use curve"),
        ({"stubPKCS10Request": stub(rsa.generate_private_key(65537, 2048))}, "modulus size"),
        ({"stubPKCS10Request": SPEC["stubPKCS10Request"][:-12] + stub()[-12:]}, "invalid signature"),
        ({"stubPKCS10Request": "AAAA"}, "valid PKCS#10"),
        ({"stubPKCS10Request": "AAAA" * 4000}, "Too long"),
        ({"stubPKCS10Request": ""}, "exactly one of"),
        ({"podUID": ""}, "must not be empty"),
        ({"nodeUID": "a" * 129}, "Too long"),
        ({"serviceAccountName": "A"}, "spec.serviceAccountName"),
        ({"maxExpirationSeconds": 3599}, "[3600, 7862400]"),
        ({"maxExpirationSeconds": 86401, "signerName": "kubernetes.io/a"}, "[3600, 86400]"),
        ({"unverifiedUserAnnotations": {"a.b/c": "", "plain": ""}}, "domain-prefixed"),
    ],
)
def test_a_request(spec: Object, words: str) -> None:
    assert_only(validate_create(*request(**spec)), words)


def test_a_request_never_changes() -> None:
    kind, old = request()
    assert_only(validate_update(kind, old | {"spec": old["spec"] | {"podName": "b"}}, old), "immutable")


@pytest.mark.parametrize(
    ("status", "words"),
    [
        (lambda now: issued(SPEC, now), ""),
        (lambda _: ended("Denied"), ""),
        (lambda _: {}, ""),
        (lambda _: ended("Approved"), "Unsupported value"),
        (
            lambda _: {"conditions": ended("Denied")["conditions"] + ended("Failed")["conditions"]},
            "at most one",
        ),
        (lambda _: {"certificateChain": "a"}, "unless transitioning"),
        (lambda now: issued(SPEC, now) | ended("Failed"), "must be empty"),
        (lambda _: ended("Issued"), "at least one certificate"),
        (lambda now: issued({"stubPKCS10Request": stub()}, now), "not issued to the requested public key"),
        (lambda now: issued(SPEC, now, host="a..b"), "empty label"),
        (lambda now: issued(SPEC, now, 3599), ">= 1 hour"),
        (lambda now: issued(SPEC, now, 86401), "(86400)"),
        (lambda now: issued(SPEC, now - 400), "within 5 minutes"),
        (lambda now: issued(SPEC, now) | {"notAfter": None}, "Required"),
        (lambda now: issued(SPEC, now) | {"notBefore": meta.rfc3339(0)}, "NotBefore time"),
        (lambda now: issued(SPEC, now) | {"notAfter": meta.rfc3339(0)}, "NotAfter time"),
        (
            lambda now: issued(SPEC, now) | {"beginRefreshAt": meta.rfc3339(now + 590)},
            "after status.notBefore",
        ),
        (
            lambda now: issued(SPEC, now) | {"beginRefreshAt": meta.rfc3339(now + 3010)},
            "before status.notAfter",
        ),
    ],
)
def test_an_answer(status: Any, words: str) -> None:
    kind, old = request()
    assert_only(validate_update(kind, old | {"status": status(time.time())}, old, "status"), words)


def test_an_answer_is_final() -> None:
    kind, old = request()
    found = validate_update(
        kind, old | {"status": ended("Failed")}, old | {"status": ended("Denied")}, "status"
    )
    assert_only(found, "immutable after")


@pytest.mark.parametrize(
    ("source", "words"),
    [
        ({}, ""),
        ({"keyType": "DSA"}, "Unsupported value"),
        ({"signerName": ""}, "signerName: Required"),
        ({"maxExpirationSeconds": 60}, ">= 3600"),
        ({"maxExpirationSeconds": 10**7}, "<= 7862400"),
        ({"credentialBundlePath": ""}, "at least one of"),
        ({"keyPath": "p"}, "conflicting duplicate paths"),
        ({"keyPath": "/key"}, "relative path"),
    ],
)
def test_a_volume_source(source: Object, words: str) -> None:
    volumes = [{"name": "v", "projected": {"sources": [{"podCertificate": SOURCE | source}]}}]
    assert_only(validate_create(*stored("pods", pod(volumes=volumes))), words)
