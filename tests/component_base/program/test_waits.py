"""Deadlines with one timer, and coroutines without a task."""

from __future__ import annotations

import asyncio

import pytest

from balsa_base.program import eager
from balsa_base.program.deadlines import Deadlines


async def wait_for_ever(deadlines, timeout_s):
    with deadlines.within(timeout_s):
        await asyncio.Event().wait()


async def test_each_wait_has_its_own_deadline():
    deadlines = Deadlines()
    late, second, first = (asyncio.create_task(wait_for_ever(deadlines, each)) for each in (600, 0.02, 0.01))
    for task in (first, second):
        with pytest.raises(TimeoutError):
            await task
    assert late.cancel()
    with pytest.raises(asyncio.CancelledError):
        await late


async def test_a_wait_that_has_ended_does_not_end_the_next():
    deadlines = Deadlines()
    with deadlines.within(0.001):
        pass
    with deadlines.within(600):
        assert await asyncio.sleep(0.02, "slept") == "slept"


async def test_a_cancellation_wins_over_a_deadline_of_the_same_moment():
    deadlines = Deadlines()
    task = asyncio.create_task(wait_for_ever(deadlines, 600))
    await asyncio.sleep(0)
    deadlines._expire(float("inf"))
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task


async def test_a_coroutine_begins_at_once_and_sees_results_and_errors():
    good, bad, ended = (asyncio.get_running_loop().create_future() for _ in range(3))
    steps = []

    async def work():
        steps.append("begun")
        await asyncio.sleep(0)
        steps.append(await good)
        asyncio.get_running_loop().call_soon(bad.set_exception, KeyError())
        try:
            await bad
        except KeyError:
            ended.set_result(steps)

    eager.run(work())
    assert steps == ["begun"]
    asyncio.get_running_loop().call_soon(good.set_result, "result")
    assert await ended == ["begun", "result"]
