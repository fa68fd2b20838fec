"""Finds out whether Kubernetes would refuse a health check, which Balsa answers for everyone by default."""

from __future__ import annotations

import asyncio

from control_plane.api.errors import StatusError
from control_plane.api.register.difference import Difference
from control_plane.api.register.routes import PROBE_WITH_INVALID_CREDENTIALS, PROBE_WITHOUT_PERMISSION
from control_plane.apiserver.authn.impersonation import impersonate_for, read_headers
from control_plane.apiserver.authn.interface import Unauthenticated
from control_plane.apiserver.authn.union import UnionAuthenticator
from control_plane.apiserver.authn.user import ANONYMOUS, UserInfo
from control_plane.apiserver.authz.interface import Attributes, Authorizer, Decision
from control_plane.apiserver.messages import Request
from store.client.errors import StoreError

_TIMEOUT_S = 0.5


async def check(request: Request, authenticator: UnionAuthenticator, authorizer: Authorizer) -> None:
    """Warn if Kubernetes would refuse a health check. Raises StatusError under the strict setting.

    A health check must also answer while the store or a webhook is unavailable, so an undecided one passes.
    """
    try:
        async with asyncio.timeout(_TIMEOUT_S):
            refusal = await _refusal(request, authenticator, authorizer)
    except (TimeoutError, StoreError, StatusError):
        return
    if refusal is not None:
        request.warn(refusal.warning())


async def _refusal(
    request: Request, authenticator: UnionAuthenticator, authorizer: Authorizer
) -> Difference | None:
    def attributes(user: UserInfo) -> Attributes:
        return Attributes(user=user, verb=request.method.lower(), path=request.path)

    try:
        user = await authenticator.authenticate(request) or UserInfo(ANONYMOUS)
    except Unauthenticated:
        return PROBE_WITH_INVALID_CREDENTIALS
    try:
        if (wanted := read_headers(request)) is not None:
            user, _ = await impersonate_for(attributes(user), wanted, authorizer)
    except StatusError:
        return PROBE_WITHOUT_PERMISSION
    decision, _ = await authorizer.authorize(attributes(user))
    return None if decision is Decision.ALLOW else PROBE_WITHOUT_PERMISSION
