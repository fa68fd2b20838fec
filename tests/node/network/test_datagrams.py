"""A UDP flow leaves no socket, at whichever moment of its opening it is closed."""

import asyncio
import socket

import pytest
import uvloop

from balsa_node.network.datagrams import Flow


@pytest.mark.parametrize("turns", range(1, 8))
def test_a_flow_that_is_closed_while_it_opens(turns):
    async def main():
        made = socket.socket(type=socket.SOCK_DGRAM)
        made.connect(server.getsockname())

        async def open_():
            return made

        flow = Flow(open_, print)
        for _ in range(turns):
            await asyncio.sleep(0)
        flow.close()
        for _ in range(10):
            await asyncio.sleep(0)
        return made.fileno()

    with (
        socket.socket(type=socket.SOCK_DGRAM) as server,
        asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner,
    ):
        server.bind(("127.0.0.1", 0))
        assert runner.run(main()) == -1
