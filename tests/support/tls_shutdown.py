"""A test's event loop ends without the connections that no code of ours could have closed.

The garbage collector would find such a socket during some later test, and fail that test with a ResourceWarning.
There are three kinds: a TLS connection that was closed and waits for the peer's answer; one that is still in its
handshake, so that its server has not heard of it; and a socket that asyncio has accepted just before its server was
closed, and then drops. An established connection that nobody has closed still gets its warning.
"""

import asyncio
from asyncio.selector_events import BaseSelectorEventLoop
from asyncio.sslproto import SSLProtocol, SSLProtocolState

import pytest

from balsa_base.transport.tls_layer import TlsLayer

_last_step = asyncio.SelectorEventLoop.shutdown_default_executor
_accept = BaseSelectorEventLoop._accept_connection2


def pytest_configure(config: pytest.Config) -> None:
    patch = pytest.MonkeyPatch()
    patch.setattr(asyncio.SelectorEventLoop, "shutdown_default_executor", _shutdown_default_executor)
    patch.setattr(BaseSelectorEventLoop, "_accept_connection2", _accept_unless_closed)
    config.add_cleanup(patch.undo)


async def _shutdown_default_executor(loop, *timeout) -> None:
    for transport in list(loop._transports.values()):
        if _has_no_owner(transport.get_protocol()):
            transport.abort()
    await asyncio.sleep(0)
    await _last_step(loop, *timeout)


def _has_no_owner(protocol: object) -> bool:
    if isinstance(protocol, SSLProtocol):
        return protocol._state is not SSLProtocolState.WRAPPED
    return isinstance(protocol, TlsLayer) and (protocol._is_closing or not protocol._has_opened)


async def _accept_unless_closed(
    loop, factory, connection, extra, tls=None, server=None, *rest, **named
) -> None:
    if server is not None and not server.sockets:
        connection.close()
    else:
        await _accept(loop, factory, connection, extra, tls, server, *rest, **named)
