"""Objects that share their parts are what they were."""

from __future__ import annotations

import random
import sys

import pytest

from balsa_base.program import trimming
from balsa_control_plane.api import native
from balsa_control_plane.api.copying import copied
from balsa_control_plane.api.sharing import shared
from tests.control_plane.api import samples

ALIKE = (0, False, 0.0, -0.0, 1, True, 1.0, -1, -2, 2**61 - 1, 2**63, "", "0", "é", "x" * 2000, None)


@pytest.fixture(autouse=True)
def _extension() -> None:
    if native.extension is None:
        pytest.skip(native.why_not)


def drawn(draw: random.Random, depth: int = 3):
    kind = draw.randrange(3 if depth else 1)
    if kind == 0:
        return draw.choice(ALIKE)
    keys = draw.sample("abc", draw.randrange(3))
    return (
        {key: drawn(draw, depth - 1) for key in keys} if kind == 1 else [drawn(draw, depth - 1) for _ in keys]
    )


@pytest.mark.slow
def test_values_keep_their_types_and_the_order_of_their_keys() -> None:
    draw = random.Random(1)
    values = [drawn(draw) for _ in range(20_000)]
    before = repr(values)
    assert repr([shared(each) for each in values]) == before
    assert repr(values) == before


def test_pods_of_one_template_have_their_large_parts_in_common() -> None:
    template = samples.large_pod()
    pods = [shared(copied({**template, "metadata": {"name": f"web-{number}"}})) for number in range(300)]
    assert [each["metadata"]["name"] for each in pods] == [f"web-{number}" for number in range(300)]
    assert all(each["spec"] == template["spec"] for each in pods)
    # Two parts may push each other out of the table, so not all of them are shared in every process.
    parts = [[id(part) for part in walk(each["spec"])] for each in pods[100:]]
    assert len({each for pod in parts for each in pod}) < sum(map(len, parts)) / 2


def walk(value):
    if isinstance(value, dict | list):
        yield value
        for each in value.values() if isinstance(value, dict) else value:
            yield from walk(each)


def test_what_is_too_deep_or_unusual_is_left_alone() -> None:
    deep, loop = [], []
    for _ in range(500):
        deep = [deep]
    loop.append(loop)
    for value in (deep, loop, {1: "a"}, ("a",), b"a"):
        assert shared(value) is value


def test_the_table_is_bounded() -> None:
    def fill(first: int) -> int:
        for number in range(first, first + 150_000):
            shared({"name": f"pod-{number}", "ports": [number, "tcp"]})
        return sys.getallocatedblocks()

    assert -fill(0) + fill(1_000_000) < 5000


def held_by_the_table(make):
    """Return the first of `make(0)`, `make(1)`, … whose parts do not push each other out of the table."""
    for number in range(100):
        *_, last, again = [shared(make(number)) for _ in range(5)]
        if again is last:
            return last
    raise AssertionError("nothing is shared")


def forget_unused() -> None:
    for forget in trimming.before_release:
        forget()


def test_parts_that_nobody_else_has_are_forgotten_before_memory_is_released():
    text = held_by_the_table(lambda number: {"a": [f"unused-{number}"]})["a"][0]
    references = sys.getrefcount(text)
    forget_unused()
    assert sys.getrefcount(text) == references - 1  # the list's


def test_parts_that_somebody_has_stay_shared_when_memory_is_released():
    kept = held_by_the_table(lambda number: {"kept": [number]})
    forget_unused()
    assert shared(copied(kept)) is kept
