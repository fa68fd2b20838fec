"""How a registry wants to be shown who asks: it says so with its first 401 (RFC 7235, and the specification of
tokens of the distribution project)."""

from __future__ import annotations

import json
import re
from http import HTTPStatus
from urllib.parse import urlencode

import aiohttp

from node.images.credentials import Credentials
from node.images.errors import PullFailed, Unreachable
from node.images.hosts import Endpoint
from node.images.web import Web, broken_off

MAX_ANSWER_BYTES = 1 << 20
DENIED = "pull access denied, repository does not exist or may require authorization"
_PARAMETER = re.compile(r'(\w+)="((?:[^"\\]|\\.)*)"|(\w+)=([^\s,"]+)')


class Authenticator:
    """Of one repository at one endpoint."""

    def __init__(self, web: Web, endpoint: Endpoint, credentials: Credentials | None) -> None:
        self._web = web
        self._endpoint = endpoint
        self._credentials = credentials
        self._header = ""

    @property
    def headers(self) -> dict[str, str]:
        return {"Authorization": self._header} if self._header else {}

    async def answer(self, challenge: str, is_repeated: bool) -> None:
        """To a 401; `is_repeated`: the same request got one before, so no expired token is to blame. Raises
        PullFailed when there is no answer, or none that is left."""
        scheme, _, rest = challenge.partition(" ")
        said = {a or c: b or d for a, b, c, d in _PARAMETER.findall(rest)}
        if is_repeated:
            message = f"server message: {said['error']}: " if "error" in said else ""
            raise PullFailed(f"{DENIED}: {message}authorization failed")
        if scheme.lower() == "bearer" and said.get("realm"):
            self._header = f"Bearer {await self._token(said)}"
        elif scheme.lower() == "basic" and self._credentials is not None:
            self._header = self._credentials.basic
        else:
            raise PullFailed(f"{DENIED}: authorization failed: no basic auth credentials")

    async def _token(self, said: dict[str, str]) -> str:
        """By GET, or with an identity token by POST, as OAuth has it."""
        query = {"scope": said.get("scope") or f"repository:{self._endpoint.path}:pull"}
        query |= {"service": said["service"]} if "service" in said else {}
        known, url = self._credentials, said["realm"]
        if known is not None and known.identity_token:
            form = {**query, "grant_type": "refresh_token", "client_id": "balsa"}
            form["refresh_token"] = known.identity_token
            return await self._fetch("POST", url, {}, form)
        url += ("&" if "?" in url else "?") + urlencode(query)
        return await self._fetch("GET", url, {"Authorization": known.basic} if known else {}, None)

    async def _fetch(
        self, method: str, url: str, headers: dict[str, str], form: dict[str, str] | None
    ) -> str:
        kind = "oauth" if self._credentials else "anonymous"
        what = f"failed to authorize: failed to fetch {kind} token"
        try:
            async with await self._web.send(self._endpoint, method, url, headers, form) as answer:
                if answer.status != HTTPStatus.OK:
                    status = f"{answer.status} {answer.reason}"
                    raise PullFailed(f"{what}: unexpected status from {method} request to {url}: {status}")
                data = b""
                while len(data) < MAX_ANSWER_BYTES and (more := await answer.content.read(MAX_ANSWER_BYTES)):
                    data += more
        except (aiohttp.ClientError, OSError, Unreachable) as error:
            raise PullFailed(f"{what}: {broken_off(error)}") from error
        try:
            document = json.loads(data)
            return str(document.get("token") or document["access_token"])
        except (ValueError, KeyError, AttributeError) as error:
            raise PullFailed(
                f"{what}: authorization server did not include a token in the response"
            ) from error
