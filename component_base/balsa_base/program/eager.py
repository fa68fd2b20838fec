"""Running a short coroutine without a task.

It begins at once instead of in the loop's next round, and costs a fraction of a task. In return it cannot be
cancelled, must handle its own errors, and may await futures and `sleep(0)` but nothing that needs a task, such as
`asyncio.timeout`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from functools import partial
from typing import Any


def run(coroutine: Coroutine[Any, None, None], _done: object = None) -> None:
    try:
        awaited = coroutine.send(None)
    except StopIteration:
        return
    if awaited is None:
        asyncio.get_running_loop().call_soon(run, coroutine)
    else:
        awaited._asyncio_future_blocking = False  # what `asyncio.Future` asks of whoever drives a coroutine
        awaited.add_done_callback(partial(run, coroutine))
