"""A test's event loop does not end in the middle of a TLS shutdown.

A TLS connection that was closed stays open until the peer has answered. If the loop ends before that, the garbage
collector finds the socket during some later test, and fails that test with a ResourceWarning. A connection that
nobody has closed still gets its warning.
"""

import asyncio
from asyncio.sslproto import SSLProtocolState

import pytest

_CLOSED_BY_ITS_OWNER = (SSLProtocolState.FLUSHING, SSLProtocolState.SHUTDOWN)


def pytest_configure(config: pytest.Config) -> None:
    last_step = asyncio.SelectorEventLoop.shutdown_default_executor

    async def shutdown_default_executor(loop, *timeout) -> None:
        for transport in list(loop._transports.values()):
            if getattr(transport.get_protocol(), "_state", None) in _CLOSED_BY_ITS_OWNER:
                transport.abort()
        await asyncio.sleep(0)
        await last_step(loop, *timeout)

    patch = pytest.MonkeyPatch()
    patch.setattr(asyncio.SelectorEventLoop, "shutdown_default_executor", shutdown_default_executor)
    config.add_cleanup(patch.undo)
