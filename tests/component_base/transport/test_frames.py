"""When frames leave, and in which order."""

import asyncio
from types import SimpleNamespace

import pytest

from component_base.transport.frames import FrameWriter, pack


@pytest.mark.parametrize("is_closing", [False, True])
async def test_a_frame_sent_alone_leaves_at_once(is_closing):
    written = []
    FrameWriter(SimpleNamespace(write=written.append, is_closing=lambda: is_closing)).send_alone(1, 2, b"a")
    assert written == ([] if is_closing else [pack(1, 2, b"a")])


async def test_a_frame_sent_alone_does_not_cut_into_a_long_one():
    written = []
    writer = FrameWriter(SimpleNamespace(write=written.append, is_closing=lambda: False))
    writer.send_long(1, 2, [b"x"] * 10)
    await asyncio.sleep(0)
    writer.send_alone(2, 2, b"a")
    await asyncio.sleep(0)
    assert b"".join(written) == pack(1, 2, b"x" * 10) + pack(2, 2, b"a")
