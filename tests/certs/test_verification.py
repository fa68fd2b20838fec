"""From whom a client's certificate may come: chains that lead to an authority, and those that do not."""

import ipaddress
import time

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa
from cryptography.x509.oid import NameOID

from balsa_certs.errors import Untrusted
from balsa_certs.name_constraints import permits
from balsa_certs.verification import MAX_SIGNATURES, ClientAuthorities, is_for_servers, is_request_signed
from tests.certs.hierarchy import CLIENT, SERVER, Issued, issue

URI = x509.UniformResourceIdentifier
ROOT = issue("root", ca=True)
MIDDLE = issue("middle", ROOT, ca=True)
LOWER = issue("lower", MIDDLE, ca=True)
USER = issue("ann", MIDDLE, usages=(CLIENT,))
SHORT = issue("short", ROOT, ca=True, path_length=0)
FIRST_VERSION = issue("first", ROOT, version=x509.Version.v1)
SIGNS = x509.KeyUsage(False, False, False, False, False, True, False, False, False)
SIGNER = issue("signer", ROOT, ca=True, extensions=((SIGNS, True),))
UNKNOWN = x509.UnrecognizedExtension(x509.ObjectIdentifier("1.2.3.4"), b"x")


def verify(trusted: Issued | list[Issued], *shown: Issued, now_s: float | None = None) -> float:
    anchors = trusted if isinstance(trusted, list) else [trusted]
    authorities = ClientAuthorities([anchor.certificate for anchor in anchors])
    return authorities.verify([issued.certificate for issued in shown], now_s or time.time())


@pytest.mark.parametrize(
    ("trusted", "shown"),
    [
        pytest.param(ROOT, [issue("ann", ROOT)], id="of the root"),
        pytest.param(ROOT, [USER, MIDDLE], id="the client sends what is between"),
        pytest.param(ROOT, [USER, MIDDLE, ROOT], id="and the root"),
        pytest.param(ROOT, [issue("ann", LOWER), MIDDLE, LOWER], id="in any order"),
        pytest.param(MIDDLE, [USER], id="an intermediate is trusted"),
        pytest.param([ROOT, MIDDLE], [USER], id="it and its root"),
        pytest.param(USER, [USER], id="the certificate itself is trusted"),
        pytest.param([issue("other", ca=True), ROOT], [USER, MIDDLE], id="one of several"),
        pytest.param([issue("root", ca=True), ROOT], [USER, MIDDLE], id="two of one name"),
        pytest.param(ROOT, [issue("ann", ROOT, usages=(SERVER, CLIENT))], id="for servers too"),
        pytest.param(ROOT, [issue("ann", SHORT), SHORT], id="as deep as it may be"),
        pytest.param(ROOT, [issue("ann", SIGNER), SIGNER], id="its key is for certificates"),
        pytest.param(FIRST_VERSION, [issue("ann", FIRST_VERSION)], id="a trusted one of version 1"),
        pytest.param(ROOT, [issue("ann", ROOT, extensions=((UNKNOWN, False),))], id="an optional extension"),
        pytest.param(ROOT, [USER, issue("middle", ca=True, key=MIDDLE.key), MIDDLE], id="cross-signed"),
        pytest.param([*[LOWER] * MAX_SIGNATURES, MIDDLE], [USER], id="the last of a long bundle"),
    ],
)
def test_trusted(trusted: Issued | list[Issued], shown: list[Issued]) -> None:
    assert verify(trusted, *shown) == shown[0].certificate.not_valid_after_utc.timestamp()


OLD = issue("old", ROOT, ca=True, days=(-3, -2))
SERVERS = issue("servers", ROOT, ca=True, usages=(SERVER,))
NO_CA = issue("ann", ROOT)
SILENT = x509.KeyUsage(True, False, False, False, False, False, False, False, False)
LEAF = issue("leaf", ROOT, extensions=((x509.BasicConstraints(ca=False, path_length=None), True),))


@pytest.mark.parametrize(
    ("trusted", "shown", "why"),
    [
        pytest.param(ROOT, [issue("ann")], "unknown authority", id="self-signed"),
        pytest.param(ROOT, [USER], "unknown authority", id="nothing leads to the root"),
        pytest.param(ROOT, [issue("ann", issue("root", ca=True))], "unknown authority", id="a namesake"),
        pytest.param(MIDDLE, [ROOT], "unknown authority", id="above what is trusted"),
        pytest.param(ROOT, [issue("ann", ROOT, days=(-3, -2))], "has expired", id="expired"),
        pytest.param(ROOT, [issue("ann", ROOT, days=(2, 3))], "not yet valid", id="not yet"),
        pytest.param(USER, [issue("ann", days=(-3, -2))], "has expired", id="expired and unknown"),
        pytest.param(ROOT, [issue("ann", OLD), OLD], "has expired", id="its authority expired"),
        pytest.param(OLD, [issue("ann", OLD)], "has expired", id="what is trusted expired"),
        pytest.param(ROOT, [issue("s", ROOT, usages=(SERVER,))], "incompatible key usage", id="a server's"),
        pytest.param(ROOT, [issue("ann", SERVERS), SERVERS], "incompatible key usage", id="of servers' CA"),
        pytest.param(ROOT, [issue("root", NO_CA), NO_CA], "not authorized to sign", id="of a user"),
        pytest.param(ROOT, [issue("root", LEAF), LEAF], "not authorized to sign", id="of a declared leaf"),
        pytest.param(
            ROOT, [issue("root", FIRST_VERSION), FIRST_VERSION], "not authorized to sign", id="of version 1"
        ),
        pytest.param(
            ROOT,
            [issue("ann", LOWER), issue("lower", SHORT, ca=True, key=LOWER.key), SHORT],
            "too many intermediates",
            id="too deep",
        ),
        pytest.param(
            ROOT,
            [issue("ann", each := issue("x", ROOT, ca=True, extensions=((SILENT, True),))), each],
            "not authorized to sign",
            id="its key is for other things",
        ),
        pytest.param(
            ROOT, [issue("ann", ROOT, extensions=((UNKNOWN, True),))], "unhandled critical", id="unknown"
        ),
    ],
)
def test_untrusted(trusted: Issued, shown: list[Issued], why: str) -> None:
    with pytest.raises(Untrusted, match=why):
        verify(trusted, *shown)


def test_it_is_good_for_as_long_as_all_of_its_chain() -> None:
    soon = issue("soon", ROOT, ca=True, days=(-1, 1))
    until_s = verify(ROOT, issue("ann", soon, days=(-1, 9)), soon)
    assert until_s == soon.certificate.not_valid_after_utc.timestamp()
    with pytest.raises(Untrusted, match="has expired"):
        verify(ROOT, issue("ann", soon, days=(-1, 9)), soon, now_s=until_s + 1)


def test_a_renewed_authority_beside_the_expired_one() -> None:
    renewed = issue("old", ROOT, ca=True, key=OLD.key)
    assert verify(ROOT, issue("ann", OLD), OLD, renewed)


def test_a_client_cannot_make_the_server_calculate() -> None:
    """Every one of these could have signed every other."""
    key = ROOT.key
    many = [issue("x", ca=True, key=key) for _ in range(12)]
    with pytest.raises(Untrusted, match="limit reached"):
        verify(issue("other", ca=True), issue("ann", many[0]), *many)


def test_a_certificate_is_good_from_its_first_second_to_its_last() -> None:
    user = issue("ann", old := issue("root", ca=True, days=(-9, 9)))
    first_s = user.certificate.not_valid_before_utc.timestamp()
    last_s = verify(old, user)
    assert verify(old, user, now_s=first_s) == verify(old, user, now_s=last_s)
    for now_s in (first_s - 1, last_s + 1):
        with pytest.raises(Untrusted, match="has expired or is not yet valid"):
            verify(old, user, now_s=now_s)


def test_a_signature_over_sha1_proves_nothing() -> None:
    sha256, sha1 = (bytes.fromhex(f"06092a864886f70d0101{last}") for last in ("0b", "05"))
    root = issue("root", ca=True, key=rsa.generate_private_key(65537, 1024))
    user = issue("ann", root)
    signed = user.certificate.tbs_certificate_bytes.replace(sha256, sha1)
    signature = root.key.sign(signed, padding.PKCS1v15(), hashes.SHA1())
    weak = user.der.replace(sha256, sha1).replace(user.certificate.signature, signature)
    assert verify(root, user)
    with pytest.raises(Untrusted, match="unknown authority"):
        verify(root, Issued(x509.load_der_x509_certificate(weak), user.key))


TENANT = x509.DirectoryName(x509.Name([x509.NameAttribute(NameOID.ORGANIZATION_NAME, "tenant")]))
NETWORK = x509.IPAddress(ipaddress.ip_network("10.0.0.0/8"))


@pytest.mark.parametrize(
    ("permitted", "excluded", "organization", "san", "good"),
    [
        (x509.DNSName("corp.example"), None, "", x509.DNSName("a.Corp.example"), True),
        (x509.DNSName("corp.example"), None, "", x509.DNSName("corp.example.org"), False),
        (x509.DNSName("corp.example"), None, "", x509.DNSName("xcorp.example"), False),
        (x509.DNSName(".corp.example"), None, "", x509.DNSName("corp.example"), False),
        (x509.DNSName("corp.example"), None, "", x509.RFC822Name("ann@elsewhere"), True),
        (None, x509.DNSName("corp.example"), "", x509.DNSName("*.corp.example"), False),
        (None, x509.DNSName("A.corp.example"), "", x509.DNSName("*.Corp.example"), False),
        (None, x509.DNSName(".corp.example"), "", x509.DNSName("*.corp.example"), False),
        (None, x509.DNSName("a.b.corp.example"), "", x509.DNSName("*.corp.example"), True),
        (None, x509.DNSName(".a.corp.example"), "", x509.DNSName("*.corp.example"), True),
        (None, x509.DNSName("a.other.example"), "", x509.DNSName("*.corp.example"), True),
        (None, x509.DNSName("a.corp.example"), "", x509.DNSName("b.corp.example"), True),
        (None, x509.DNSName("example"), "", x509.DNSName("*"), True),
        (x509.DNSName(".corp.example"), None, "", x509.DNSName("*.corp.example"), True),
        (x509.DNSName("a.corp.example"), None, "", x509.DNSName("*.corp.example"), False),
        (None, x509.RFC822Name("ann.b@corp.example"), "", x509.RFC822Name("*.b@corp.example"), True),
        (x509.RFC822Name("corp.example"), None, "", x509.RFC822Name("ann@corp.example"), True),
        (x509.RFC822Name("corp.example"), None, "", x509.RFC822Name("ann@a.corp.example"), False),
        (x509.RFC822Name("ann@corp.example"), None, "", x509.RFC822Name("Ann@corp.example"), True),
        (x509.RFC822Name("ann@corp.example"), None, "", x509.RFC822Name("joann@corp.example"), False),
        (URI(".corp.example"), None, "", URI("spiffe://a.corp.example/ann"), True),
        (URI("corp.example"), None, "", URI("spiffe://a.corp.example/ann"), False),
        (URI("corp.example"), None, "", URI("spiffe://other.example/corp.example"), False),
        (NETWORK, None, "", x509.IPAddress(ipaddress.ip_address("10.1.2.3")), True),
        (NETWORK, None, "", x509.IPAddress(ipaddress.ip_address("11.1.2.3")), False),
        (NETWORK, None, "", x509.IPAddress(ipaddress.ip_address("::a01:203")), False),
        (None, x509.DNSName("corp.example"), "", x509.RFC822Name("ann@corp.example"), True),
        (None, x509.DNSName(""), "", x509.DNSName("corp.example"), False),
        (TENANT, None, "Tenant", None, True),
        (TENANT, None, "system:masters", None, False),
        (None, TENANT, "tenant", None, False),
        (x509.RegisteredID(x509.ObjectIdentifier("1.2.3")), None, "", None, False),
    ],
    ids=str,
)
def test_names_that_an_authority_may_vouch_for(
    permitted: x509.GeneralName | None,
    excluded: x509.GeneralName | None,
    organization: str,
    san: x509.GeneralName | None,
    good: bool,
) -> None:
    constraints = x509.NameConstraints([permitted] if permitted else None, [excluded] if excluded else None)
    limited = issue("limited", ROOT, ca=True, extensions=((constraints, True),))
    user = issue("ann", limited, organization=organization, sans=(san,) if san else ())
    if good:
        assert verify(ROOT, user, limited)
    else:
        with pytest.raises(Untrusted, match="not authorized to sign for this name"):
            verify(ROOT, user, limited)


def test_an_empty_subject_is_no_name() -> None:
    limited = issue("limited", ROOT, ca=True, extensions=((x509.NameConstraints([TENANT], None), True),))
    assert verify(ROOT, issue("", limited, sans=(x509.DNSName("a.example"),)), limited)


@pytest.mark.parametrize(
    ("name", "is_permitted"),
    [
        (x509.DNSName("a.corp.example."), False),
        (x509.DNSName("a.example"), True),
        (x509.UniformResourceIdentifier("https://a.example/."), True),
    ],
)
def test_a_final_dot_does_not_escape_an_excluded_name(name, is_permitted):
    excluding = x509.NameConstraints(None, [x509.DNSName("corp.example")])
    assert permits(excluding, issue("ann", sans=(name,)).certificate) is is_permitted


@pytest.mark.parametrize("is_genuine", [True, False])
def test_a_request_may_be_signed_with_sha_1(is_genuine: bool) -> None:
    key = rsa.generate_private_key(65537, 1024)
    request = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([])).sign(key, hashes.SHA256())
    # The library no longer signs requests with SHA-1, so the algorithm and the signature are replaced.
    signed = request.tbs_certrequest_bytes if is_genuine else b"something else"
    der = request.public_bytes(serialization.Encoding.DER)
    der = der.replace(bytes.fromhex("2a864886f70d01010b"), bytes.fromhex("2a864886f70d010105"))
    der = der.replace(request.signature, key.sign(signed, padding.PKCS1v15(), hashes.SHA1()))
    assert is_request_signed(x509.load_der_x509_csr(der)) is is_genuine


_ECDSA_WITH_SHA_1 = "06072a8648ce3d0401"
_RSA_WITH_MD5 = "06092a864886f70d0101040500"


def _der(tag: int, content: bytes) -> bytes:
    size = len(content).to_bytes((len(content).bit_length() + 7) // 8, "big")
    return bytes([tag]) + (size if len(content) < 128 else bytes([128 + len(size)]) + size) + content


def _request_signed_with(key, algorithm: str, *how) -> x509.CertificateSigningRequest:
    """Assemble a request with an algorithm that the library does not offer, given as DER in hexadecimal."""
    digest = None if isinstance(key, ed25519.Ed25519PrivateKey) else hashes.SHA256()
    template = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([])).sign(key, digest)
    body = template.tbs_certrequest_bytes
    signature = _der(0x03, b"\0" + key.sign(body, *how))
    return x509.load_der_x509_csr(_der(0x30, body + _der(0x30, bytes.fromhex(algorithm)) + signature))


def test_a_request_may_be_signed_with_ecdsa_and_sha_1() -> None:
    key = ec.generate_private_key(ec.SECP256R1())
    assert is_request_signed(_request_signed_with(key, _ECDSA_WITH_SHA_1, ec.ECDSA(hashes.SHA1())))
    assert not is_request_signed(_request_signed_with(key, _ECDSA_WITH_SHA_1, ec.ECDSA(hashes.SHA256())))


def test_a_request_with_an_ed25519_key_may_not_claim_ecdsa_and_sha_1() -> None:
    key = ed25519.Ed25519PrivateKey.generate()
    assert not is_request_signed(_request_signed_with(key, _ECDSA_WITH_SHA_1))


def test_a_request_may_not_be_signed_with_md5() -> None:
    key = rsa.generate_private_key(65537, 1024)
    request = _request_signed_with(key, _RSA_WITH_MD5, padding.PKCS1v15(), hashes.MD5())
    assert not is_request_signed(request)


@pytest.mark.parametrize(
    ("sans", "usage_of_issuer", "expected"),
    [
        ((x509.DNSName("m1"),), SERVER, True),
        ((x509.IPAddress(ipaddress.ip_address("192.0.2.1")),), SERVER, True),
        ((x509.DNSName("m1"),), CLIENT, False),
        ((x509.DNSName(""),), SERVER, False),
        ((URI("https://m1"),), SERVER, False),
        ((), SERVER, False),
    ],
)
def test_a_server_names_a_host_and_its_whole_chain_allows_servers(sans, usage_of_issuer, expected) -> None:
    issuer = issue("issuer", ROOT, ca=True, usages=(usage_of_issuer,))
    server = issue("m1", issuer, usages=(SERVER,), sans=sans)
    assert is_for_servers([server.certificate, issuer.certificate]) is expected
