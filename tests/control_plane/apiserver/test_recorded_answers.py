"""Requests that Balsa once answered otherwise than kube-apiserver; generated inputs found them."""

from __future__ import annotations

import pytest

from tests.control_plane.apiserver import recorded
from tests.control_plane.apiserver.harness import Harness


@pytest.fixture(scope="module")
def prepared(api: Harness) -> Harness:
    recorded.prepare(api)
    return api


@pytest.mark.parametrize("name", recorded.ROWS)
def test_the_answer_is_that_of_kubernetes(prepared: Harness, name: str) -> None:
    found = recorded.replay(prepared, recorded.ROWS[name])
    assert recorded.agree(found, recorded.ROWS[name]["answer"]), found
