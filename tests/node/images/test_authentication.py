"""A registry's challenge: which token is asked for, and which server gets to see a password."""

from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from balsa_node.images.authentication import DENIED, Authenticator
from balsa_node.images.credentials import Credentials
from balsa_node.images.endpoint import Endpoint
from balsa_node.images.errors import PullFailed
from balsa_node.images.refusals import Refusals, Standing
from tests.node.images.settings_support import Answer
from tests.support.tables import awaited

ENDPOINT = Endpoint("https://r.test/v2", "a", headers=(("X-Key", "configured"),))
OWN = Credentials("own", "1")
OF_KEYRING = Credentials("keyring", "2")
BEARER = 'Bearer realm="https://t.test/"'
TOKEN = b'{"access_token": "T"}'


def authenticator(asked: list, *body: bytes, known: Credentials | None = None) -> Authenticator:
    """The token server answers with `body`. Without one, a keyring knows the repository `a` at two hosts."""

    async def send(_endpoint: Endpoint, *request: Any) -> Answer:
        asked.extend(request[:4])
        return Answer(200, *body)

    async def keyring(repository: str) -> Credentials | None:
        return OF_KEYRING if repository in ("r.test/a", "known.test/a") and not body else None

    return Authenticator(SimpleNamespace(send=send), ENDPOINT, known, keyring)


@pytest.mark.parametrize(
    ("known", "url", "shown"),
    [
        pytest.param(OWN, "https://r.test/v2/a/blobs/d", OWN, id="the endpoint"),
        pytest.param(None, "https://r.test/v2/a/blobs/d", OF_KEYRING, id="the endpoint, by the keyring"),
        pytest.param(OWN, "https://known.test/d", OF_KEYRING, id="a host with a password of its own"),
        pytest.param(OWN, "https://other.test/d", None, id="another host"),
        pytest.param(OWN, "https://r.test:8443/d", None, id="another port"),
        pytest.param(OWN, "http://known.test/d", None, id="without TLS"),
    ],
)
async def test_a_password_goes_only_to_the_server_that_it_is_for(known, url, shown) -> None:
    made = authenticator([], known=known)
    refusal = await awaited(PullFailed, made.answer('Basic realm="r"', False, url))
    assert (made.headers_for(url).get("Authorization"), bool(refusal)) == (shown and shown.basic, not shown)
    assert made.headers_for("https://third.test/d") == {}


def test_configured_headers_are_for_the_endpoint_alone() -> None:
    made = authenticator([])
    assert (made.headers, made.headers_for("https://other.test/v2")) == ({"X-Key": "configured"}, {})


@pytest.mark.parametrize(
    ("challenge", "is_repeated", "url", "why"),
    [
        ("Negotiate", False, "", "authorization failed: no basic auth credentials"),
        ('Bearer service="s"', False, "", "authorization failed: no basic auth credentials"),
        (BEARER, True, "https://other.test/d", "authorization failed (redirected to https://other.test)"),
        (
            f'Basic realm="r"\n{BEARER},error="denied"',
            True,
            "",
            "server message: denied: authorization failed",
        ),
    ],
    ids=["an unknown scheme", "no token server", "refused again", "with a reason"],
)
async def test_a_challenge_that_cannot_be_met(challenge: str, is_repeated: bool, url: str, why: str) -> None:
    made = authenticator(asked := [], known=OWN)
    assert (await awaited(PullFailed, made.answer(challenge, is_repeated, url)), asked) == (
        f"{DENIED}: {why}",
        [],
    )


@pytest.mark.parametrize(
    ("parameters", "url", "query"),
    [
        ('"', "", "scope=repository%3Aa%3Apull"),
        ('?own=1",scope="s",service="v"', "", "own=1&scope=s&service=v"),
        ('"', "https://r.test/v2/b/blobs/d", "scope=repository%3Aa%3Apull"),
        ('"', "https://other.test/v2/b/blobs/d", "scope=repository%3Ab%3Apull"),
        ('",scope="a b"', "", "scope=a&scope=b"),
        ('"', "https://other.test/d", "scope=repository%3Aa%3Apull"),
    ],
)
async def test_which_token_is_asked_for(parameters: str, url: str, query: str) -> None:
    challenge = f'Another realm="x"\nZ realm="z"\nBearer realm="https://t.test/{parameters}\nBearer realm="y"'
    await (made := authenticator(asked := [], TOKEN)).answer(challenge, False, url)
    assert asked == ["GET", f"https://t.test/?{query}", {}, None]
    assert made.headers_for(url or ENDPOINT.url)["Authorization"] == "Bearer T"


async def test_a_password_is_sent_in_a_header_and_an_identity_token_in_a_form() -> None:
    await authenticator(asked := [], TOKEN, known=OWN).answer(BEARER, False)
    assert (asked[0], asked[2:]) == ("GET", [{"Authorization": OWN.basic}, None])
    await authenticator(asked := [], TOKEN, known=Credentials(identity_token="i")).answer(BEARER, False)
    assert (asked[:3], asked[3]["refresh_token"]) == (["POST", "https://t.test/", {}], "i")


@pytest.mark.parametrize("body", [b"", b"{}", b"[]", b"[" * 9999], ids=["empty", "object", "list", "deep"])
@pytest.mark.parametrize(
    ("known", "kind"), [(None, "anonymous"), (OWN, "oauth"), (Credentials(identity_token="i"), "oauth")]
)
async def test_an_answer_without_a_token(body: bytes, known: Any, kind: str) -> None:
    with pytest.raises(PullFailed, match=f"fetch {kind} token: authorization server did not include a token"):
        await authenticator([], body, known=known).answer(BEARER, False)


async def test_a_token_may_fill_a_mebibyte() -> None:
    body = b'{"token": "T"}'.ljust(1 << 20)
    await (made := authenticator([], body)).answer(BEARER, False)
    assert made.headers["Authorization"] == "Bearer T"
    with pytest.raises(PullFailed, match="more than"):
        await authenticator([], body, b" ").answer(BEARER, False)


async def test_a_registry_token_needs_no_token_server() -> None:
    made = authenticator(asked := [], TOKEN, known=Credentials(registry_token="R"))
    await made.answer(BEARER, False)
    assert made.headers["Authorization"] == "Bearer R"
    assert asked == []


@pytest.mark.parametrize(
    ("challenger", "realm", "target", "is_sent"),
    [
        ("https://r.test/v2/a", "https://t.test/", "https://t.test/", True),
        ("https://r.test/v2/a", "https://t.test/", "https://redirected.test/", False),
        ("https://r.test/v2/a", "http://t.test/", "http://t.test/", False),
        ("https://other.test/v2/a", "https://t.test/", "https://t.test/", False),
    ],
)
async def test_only_the_endpoints_own_token_server_gets_its_headers(
    challenger, realm, target, is_sent
) -> None:
    sent = {}

    async def send(*request: Any) -> Answer:
        sent.update(request[-1](target))
        return Answer(200, TOKEN)

    endpoint = Endpoint("https://r.test/v2", "a", headers=(("x-key", "k"),))
    made = Authenticator(SimpleNamespace(send=send), endpoint, None)
    await made.answer(f'Bearer realm="{realm}"', False, challenger)
    assert sent == ({"x-key": "k"} if is_sent else {})


async def test_a_registry_token_answers_only_a_bearer_challenge() -> None:
    known = Credentials("own", "1", registry_token="T")
    made = authenticator([], known=known)
    for challenge, expected in ((BEARER, "Bearer T"), ('Basic realm="r"', known.basic)):
        async with made.turn(ENDPOINT.url):
            await made.answer(challenge, False)
        assert made.headers["Authorization"] == expected


@pytest.mark.parametrize(
    ("known", "status", "expected"),
    [
        (OWN, 400, Standing.DOUBTED),
        (Credentials(identity_token="I"), 400, Standing.REFUSED),
        (OWN, 404, Standing.GOOD),
    ],
)
async def test_what_a_token_server_says_about_a_login(tmp_path, known, status, expected) -> None:
    refusals = Refusals(tmp_path)
    web = SimpleNamespace(send=AsyncMock(return_value=Answer(status)))
    with pytest.raises(PullFailed):
        await Authenticator(web, ENDPOINT, known, refusals=refusals).answer(BEARER, False)
    assert refusals.standing("r.test", known) is expected
    assert any(tmp_path.iterdir()) is (expected is not Standing.GOOD)


@pytest.mark.parametrize("known", [OWN, None])
async def test_a_refused_token_says_nothing_against_the_login(tmp_path, known) -> None:
    web = SimpleNamespace(send=AsyncMock(return_value=Answer(200, TOKEN)))
    made = Authenticator(web, ENDPOINT, known, refusals=Refusals(tmp_path))
    await made.answer(BEARER, False)
    await made.note_refusal(ENDPOINT.url)
    assert list(tmp_path.iterdir()) == []
