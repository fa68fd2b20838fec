"""JSON as Go writes it: `&`, `<` and `>` are escaped, in case somebody puts it into a page.

Who keeps JSON inside objects compares its bytes (a DaemonSet's revisions), so those must come back as they were sent,
and nearly all who do so write in Go.
"""

from __future__ import annotations

import re
from typing import Any

import orjson

_ESCAPED = re.compile("[&<>]|\N{LINE SEPARATOR}|\N{PARAGRAPH SEPARATOR}".encode())
_KINDS = ("ControllerRevision",)


def dumps(value: Any) -> bytes:
    return _ESCAPED.sub(lambda found: b"\\u%04x" % ord(found[0].decode()), orjson.dumps(value))


def dumps_object(obj: dict[str, Any]) -> bytes:
    """Encode an API object as JSON, keeping the exact bytes of its raw JSON fields."""
    return dumps(obj) if obj.get("kind") in _KINDS else orjson.dumps(obj)
