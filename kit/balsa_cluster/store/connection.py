"""Finds a store and connects to it, with or without asyncio."""

from __future__ import annotations

import asyncio
import os
import ssl
import threading
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any, SupportsFloat, TypeVar

from balsa_cluster.store.blocking import BlockingStore, _Loop
from balsa_cluster.store.client import Store
from balsa_cluster.store.errors import StoreError, Unavailable
from balsa_launcher.errors import ClusterError
from balsa_store import client as library
from balsa_store.client import etcdctl_flags, login

_File = str | os.PathLike[str] | None
_Stack = TypeVar("_Stack", ExitStack, AsyncExitStack)
_PREFIX = "ETCDCTL_"
# These are the open blocks, each with the thread or task that has opened it. No collection of garbage ends one.
_blocks: list[tuple[Connection, object, ExitStack]] = []
_async_blocks: list[tuple[Connection, object, AsyncExitStack]] = []


def connect(
    endpoints: str | Sequence[str] | None = None,
    *,
    cacert: _File = None,
    cert: _File = None,
    key: _File = None,
    user: str | None = None,
    timeout_s: float = 5.0,
) -> Connection:
    """Return a connection to an etcd v3 store, which `with` or `async with` opens. The arguments are
    etcdctl's flags, so `user` is "NAME:PASSWORD". Without `endpoints`, the store is the one that `balsa store`
    would use. A request fails when no member has answered
    it within `timeout_s`."""
    if not isinstance(timeout_s, SupportsFloat):
        raise TypeError(f"timeout_s must be a number of seconds, not {type(timeout_s).__name__}")
    urls = endpoints if endpoints is None or isinstance(endpoints, str) else ",".join(endpoints)
    given = {"ENDPOINTS": urls, "CACERT": cacert, "CERT": cert, "KEY": key, "USER": user}
    return Connection({name: os.fspath(each) for name, each in given.items() if each is not None}, timeout_s)


class Connection:
    """What `connect` returns: `async with` gives a `Store`, and `with` a `BlockingStore`."""

    def __init__(self, given: Mapping[str, str], timeout_s: float) -> None:
        self._given, self._timeout_s = given, timeout_s

    async def __aenter__(self) -> Store:
        store = await (stack := AsyncExitStack()).enter_async_context(self._open_store())
        _async_blocks.append((self, asyncio.current_task(), stack))
        return store

    async def __aexit__(self, *_: Any) -> None:
        if stack := self._innermost(_async_blocks, asyncio.current_task()):
            await stack.aclose()

    def __enter__(self) -> BlockingStore:
        loop, stack = _Loop(), ExitStack()
        store = stack.enter_context(loop.within(self._open_store()))
        _blocks.append((self, threading.current_thread(), stack))
        return BlockingStore(store, loop)

    def __exit__(self, *_: Any) -> None:
        if stack := self._innermost(_blocks, threading.current_thread()):
            stack.close()

    def _innermost(self, blocks: list[tuple[Connection, object, _Stack]], owner: object) -> _Stack | None:
        """Remove and return the stack of the block that this owner has opened last, or else that anybody has."""
        own = [each for each in blocks.copy() if each[0] is self]
        if not (candidates := [each for each in own if each[1] is owner] or own):
            return None
        blocks.remove(candidates[-1])
        return candidates[-1][2]

    @asynccontextmanager
    async def _open_store(self) -> AsyncIterator[Store]:
        settings = self._given if "ENDPOINTS" in self._given else await asyncio.to_thread(_found, self._given)
        make = partial(_client, settings, self._timeout_s)
        store = Store(make(), make)
        try:
            yield store
        finally:
            await store._link.close()


def _found(given: Mapping[str, str]) -> dict[str, str]:
    """Return the settings of the store that `balsa store` would use with these settings. Raises Unavailable."""
    from balsa_tools.choice import stores  # here, because a program that names its endpoints needs none of it

    try:
        choice = stores.find({_PREFIX + name: value for name, value in given.items()})
    except ClusterError as error:
        raise Unavailable(f"no endpoints are given, and {error}") from error
    return _settings_from_variables(choice.variables)


def _settings_from_variables(variables: Mapping[str, str]) -> dict[str, str]:
    return {
        name.removeprefix(_PREFIX): value for name, value in variables.items() if name.startswith(_PREFIX)
    }


def _client(settings: Mapping[str, str], timeout_s: float) -> library.StoreClient:
    """Build the internal store client from etcdctl-style settings. Raises StoreError if they cannot work."""
    is_tls = bool(settings.keys() & {"CACERT", "CERT"})
    given = filter(None, map(str.strip, settings["ENDPOINTS"].split(",")))
    urls = [etcdctl_flags.url(each, is_tls) for each in given]
    user, _, password = settings.get("USER", "").partition(":")
    account = login.Login(user, password or settings.get("PASSWORD", "")) if user else None
    try:
        context = _build_tls_context(settings) if any(each.startswith("https:") for each in urls) else None
        return library.StoreClient(urls, context, timeout_s, login=account, named_writes=True)
    except OSError as error:
        files = ", ".join(settings[each] for each in ("CACERT", "CERT", "KEY") if each in settings)
        raise StoreError(f"cannot load the certificates ({files}): {error}") from error
    except ValueError as error:
        raise StoreError(str(error)) from error


def _build_tls_context(settings: Mapping[str, str]) -> ssl.SSLContext:
    context = _RenewingContext(ssl.PROTOCOL_TLS_CLIENT)
    if "CACERT" in settings:
        context.load_verify_locations(settings["CACERT"])
    else:
        context.load_default_certs()
    if "CERT" in settings:
        context.present(settings["CERT"], settings.get("KEY"))
    return context


class _RenewingContext(ssl.SSLContext):
    """A TLS context that loads its certificate again when that has changed. A cluster's own last only a week."""

    _files: tuple[Path, Path | None] | None = None
    _loaded = b""

    def present(self, cert: str, key: str | None) -> None:
        """Present this certificate to servers. Raises OSError."""
        self._files = Path(cert).absolute(), Path(key).absolute() if key else None
        self._loaded = self._files[0].read_bytes()
        self.load_cert_chain(*self._files)

    def wrap_bio(self, *arguments: Any, **options: Any) -> ssl.SSLObject:
        with suppress(OSError):  # the files are being replaced, and the last pair stays
            if self._files and (found := self._files[0].read_bytes()) != self._loaded:
                # A failure would leave a context without a key, so another one tries first.
                ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_cert_chain(*self._files, password=b"")
                self.load_cert_chain(*self._files)
                self._loaded = found
        return super().wrap_bio(*arguments, **options)
