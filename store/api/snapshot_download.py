"""Fetches the snapshot of a running member for `balsa store snapshot save`."""

from __future__ import annotations

import argparse
import os
import sys
from binascii import a2b_base64
from collections.abc import Callable, Iterator
from contextlib import closing
from functools import partial
from http.client import BadStatusLine, HTTPConnection, HTTPSConnection
from urllib.parse import SplitResult, urlsplit

import orjson

from component_base.program.process import FatalError
from store import certificate_login
from store.api import credentials
from store.client import login
from store.client.errors import Code, StoreError
from store.client.refusals import error_of

_Connect = Callable[[], HTTPConnection]


def download(args: argparse.Namespace, timeout_s: float) -> Iterator[bytes]:
    """Yield the pieces of the first endpoint's snapshot. Raises FatalError, CertsError, OSError, HTTPException."""
    if not (endpoints := credentials.endpoints(args)):
        raise FatalError("--endpoints names no member")
    try:
        yield from _from_endpoint(args, endpoints[0], timeout_s)
    except (StoreError, ValueError) as error:
        raise FatalError(f"{endpoints[0]}: {error}") from error


def _from_endpoint(args: argparse.Namespace, endpoint: str, timeout_s: float) -> Iterator[bytes]:
    """Fall back to TLS if an `http://` endpoint does not speak HTTP, because 0.6.0 used TLS for every scheme."""
    scheme = "https" if args.cacert or args.cert else "http"
    url = urlsplit(endpoint if "://" in endpoint else f"{scheme}://{endpoint}")
    pieces = _as_user(_connector(args, url, timeout_s), args)
    try:
        yield next(pieces, b"")
    except (ConnectionResetError, BadStatusLine):
        if url.scheme != "http" or not args.cacert:
            raise
        url = url._replace(scheme="https")
        print(f"warning: {endpoint} does not answer plain HTTP; trying {url.geturl()}", file=sys.stderr)
        pieces = _as_user(_connector(args, url, timeout_s), args)
    yield from pieces


def _connector(args: argparse.Namespace, url: SplitResult, timeout_s: float) -> _Connect:
    if url.scheme == "http":
        return partial(HTTPConnection, url.hostname or "", url.port, timeout=timeout_s)
    tls = credentials.context(args)
    return partial(HTTPSConnection, url.hostname or "", url.port, context=tls, timeout=timeout_s)


def _as_user(connect: _Connect, args: argparse.Namespace) -> Iterator[bytes]:
    """Use ETCDCTL_USER only after a refusal, so that it cannot break a backup that needs no password."""
    password = args.password or os.environ.get("ETCDCTL_PASSWORD", "")
    pieces = _pieces(connect, args.user, password)
    try:
        yield next(pieces, b"")
    except StoreError as error:
        is_refused = error.code in (Code.INVALID_ARGUMENT, Code.PERMISSION_DENIED, Code.UNKNOWN)
        if args.user or not is_refused or not (user := os.environ.get("ETCDCTL_USER")):
            raise
        pieces = _pieces(connect, user, password)
    yield from pieces


def _pieces(connect: _Connect, user: str, password: str) -> Iterator[bytes]:
    with closing(connect()) as connection:
        headers = (
            _log_in(connection, login.Login.from_flags(user, password)) if user else certificate_login.HEADERS
        )
        # A body would be sent separately, and a 0.6.0 member resets the connection if it has answered first.
        connection.request("POST", "/v3/maintenance/snapshot", headers=headers)
        with connection.getresponse() as response:
            if response.status != 200:
                raise error_of(response.status, response.read())
            while line := response.readline():
                message = orjson.loads(line)
                if "result" not in message:
                    raise error_of(response.status, line)
                yield a2b_base64(message["result"].get("blob", ""))


def _log_in(connection: HTTPConnection, given: login.Login) -> dict[str, str]:
    """Return the header with the user's token, or no header if authentication is off. Raises StoreError."""
    connection.request("POST", login.PATH, orjson.dumps({"name": given.user, "password": given.password}))
    response = connection.getresponse()
    if response.status == 200:
        return {"Authorization": orjson.loads(response.read())["token"]}
    error = error_of(response.status, response.read())
    if login.NOT_ENABLED not in error.message:
        raise error
    return {}
