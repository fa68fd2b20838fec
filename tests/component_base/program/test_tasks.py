"""No coroutine outlives the call that gathered it."""

from __future__ import annotations

import asyncio

import pytest

from component_base.program.tasks import gather_all


async def after(rounds: int, result: object, ended: list[object]) -> object:
    for _ in range(rounds):
        await asyncio.sleep(0)
    ended.append(result)
    if isinstance(result, Exception):
        raise result
    return result


async def test_results_come_in_the_order_of_the_arguments() -> None:
    assert await gather_all(after(5, "a", []), after(0, "b", [])) == ["a", "b"]


async def test_the_first_failure_is_raised_when_all_have_ended() -> None:
    first, second, ended = KeyError(), ValueError(), []
    with pytest.raises(KeyError):
        await gather_all(after(5, first, ended), after(0, second, ended), after(20, "slow", ended))
    assert ended == [second, first, "slow"]
