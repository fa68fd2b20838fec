"""Deep-copies an API object by way of JSON, which is seven times as fast as copy.deepcopy."""

from __future__ import annotations

from typing import Any

import orjson


def copied(value: Any) -> Any:
    return orjson.loads(orjson.dumps(value))
