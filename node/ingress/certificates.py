"""Which certificate a client is shown, by the name that it asks for (SNI).

Certificates are exchanged between two handshakes: connections that exist keep theirs. A name with a rule and
without a usable Secret gets a certificate of the cluster's authority, made when it is first asked for; so does
whoever names none.
"""

from __future__ import annotations

import base64
import os
import ssl
import time
from collections import OrderedDict
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from certs import tls
from certs.ca import LEAF_LIFETIME, CertificateAuthority, KeyPair
from certs.errors import CertsError, Unreadable
from node import linux

FALLBACK = "localhost"
MAX_OWN = 1000  # certificates of the cluster's authority that are kept
RENEW_S = LEAF_LIFETIME.total_seconds() / 2

Object = dict[str, Any]


@dataclass(frozen=True, slots=True)
class _Own:
    context: ssl.SSLContext
    made_at_s: float


class Certificates:
    def __init__(self, authority: tuple[Path, Path] | None, is_known: Callable[[str], bool]) -> None:
        """`authority`: certificate and key. `is_known`: whether a rule has this host."""
        self._authority = authority
        self._is_known = is_known
        self._by_host: dict[str, ssl.SSLContext] = {}
        self._loaded: dict[KeyPair, ssl.SSLContext | None] = {}  # None: it cannot be used
        self._own: OrderedDict[str, _Own] = OrderedDict()

    def context(self) -> ssl.SSLContext:
        """Build the TLS context of a listening socket. Raises CertsError."""
        context = _context(self._issue(FALLBACK))
        context.sni_callback = self._choose
        return context

    def is_usable(self, pair: KeyPair) -> bool:
        return self._load(pair) is not None

    def use(self, pairs: Mapping[str, KeyPair]) -> None:
        """By host, or pattern with a star. They are usable."""
        contexts = {host: self._load(pair) for host, pair in pairs.items()}
        self._by_host = {host: context for host, context in contexts.items() if context is not None}
        wanted = set(pairs.values())
        self._loaded = {pair: context for pair, context in self._loaded.items() if pair in wanted}

    def _load(self, pair: KeyPair) -> ssl.SSLContext | None:
        if pair not in self._loaded:
            try:
                self._loaded[pair] = _context(pair)
            except Unreadable:
                self._loaded[pair] = None
        return self._loaded[pair]

    def _choose(self, connection: ssl.SSLObject, name: str | None, _: ssl.SSLContext) -> int | None:
        host = (name or "").lower()
        if (found := self._given(host)) is not None:
            connection.context = found
        elif host and host != FALLBACK and self._is_known(host):
            try:
                connection.context = self._own_for(host)
            except CertsError:
                return ssl.ALERT_DESCRIPTION_INTERNAL_ERROR
        return None

    def _given(self, host: str) -> ssl.SSLContext | None:
        if host in self._by_host:
            return self._by_host[host]
        _, dot, rest = host.partition(".")
        if dot and f"*.{rest}" in self._by_host:
            return self._by_host[f"*.{rest}"]
        while dot:
            if f"**.{rest}" in self._by_host:
                return self._by_host[f"**.{rest}"]
            _, dot, rest = rest.partition(".")
        return self._by_host.get("")

    def _own_for(self, host: str) -> ssl.SSLContext:
        found = self._own.get(host)
        if found is None or time.time() - found.made_at_s > RENEW_S:
            found = self._own[host] = _Own(_context(self._issue(host)), time.time())
            if len(self._own) > MAX_OWN:
                self._own.popitem(last=False)
        return found.context

    def _issue(self, host: str) -> KeyPair:
        names = [host] if host != FALLBACK else [host, "127.0.0.1"]
        if self._authority is None:
            return CertificateAuthority.create("balsa-ingress").issue_server(host, names)
        return CertificateAuthority.load(*self._authority).issue_server(host, names)


def pair_of(secret: Object) -> KeyPair | None:
    """None for a Secret without certificate or key."""
    data = secret.get("data") or {}
    try:
        cert, key = (base64.b64decode(data[name]) for name in ("tls.crt", "tls.key"))
    except (KeyError, ValueError, TypeError):
        return None
    return KeyPair(cert, key) if cert and key else None


def _context(pair: KeyPair) -> ssl.SSLContext:
    """Raises Unreadable. OpenSSL reads files only: these are in memory."""
    cert, key = _file(pair.cert_pem), _file(pair.key_pem)
    try:
        context = tls.server_context(f"/proc/self/fd/{cert}", f"/proc/self/fd/{key}", min_tls13=False)
    finally:
        os.close(cert)
        os.close(key)
    context.set_alpn_protocols(["http/1.1", "h2"])  # the second one for who knows nothing else, as gRPC
    return context


def _file(data: bytes) -> int:
    descriptor = linux.memfd_create("pem")
    os.write(descriptor, data)
    return descriptor
