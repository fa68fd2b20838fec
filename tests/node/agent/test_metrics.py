from __future__ import annotations

import pytest

from node.agent import metrics


def test_an_end_is_counted_once_also_where_it_shows_in_the_last_state_only(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(metrics.TERMINATED, "values", {})

    def ended(container_id: str) -> dict:
        return {"terminated": {"containerID": container_id, "exitCode": 139, "reason": "Error"}}

    life = [
        {"containerID": "1", "state": {"running": {}}},
        {"containerID": "1", "state": ended("1")},
        {"containerID": "2", "state": {"running": {}}, "lastState": ended("1")},
        {"containerID": "3", "state": {"running": {}}, "lastState": ended("2")},
    ]
    old: dict = {}
    for each in life:
        new = {"containerStatuses": [{"name": "main", **each}]}
        metrics.observe_status(old, new, 1.0)
        old = new
    assert metrics.TERMINATED.values == {("container", "139", "Error"): 2}
