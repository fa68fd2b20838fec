"""The user's keys for the dashboard's Store view: one page of a range, and the history of one key.

Kubernetes' keys are never read here, because the other views show its objects under the rules for Secrets. Keys
travel as hexadecimal IDs, since they need not be text.
"""

from __future__ import annotations

import re

from balsa_store.client import KeyValue, StoreClient, prefix_end, request_text
from balsa_tools.dashboard.board import Row
from balsa_tools.store_clients import key_history, kubernetes_keys

PAGE_KEYS = 50
MAX_CHANGES = 320
_PREVIEW_BYTES = 200
_VALUE_BYTES = 16 * 1024
# Another Kubernetes may share the store. It writes a Secret as protobuf, encrypted, or as JSON.
_SECRET = re.compile(rb'\Ak8s[\0:]|"kind":\s*"Secret"')
_HIDDEN = "(a Kubernetes Secret, hidden)"


class Keys:
    def __init__(self) -> None:
        # A page is asked for again and again, and its values may be large. These are of the last page only.
        self._previews: dict[tuple[bytes, int], Row] = {}

    async def page(self, store: StoreClient, kubernetes_prefix: str, prefix: bytes, start: bytes) -> Row:
        """Return the keys with a prefix from `start` on, and where the next page starts. Raises StoreError."""
        end = prefix_end(prefix) if prefix else kubernetes_keys.ALL_FOLLOWING
        found: list[KeyValue] = []
        revision = 0
        for first, after in kubernetes_keys.outside(kubernetes_prefix, max(prefix, start, b"\0"), end):
            if len(found) <= PAGE_KEYS:
                limit = PAGE_KEYS + 1 - len(found)
                part = await store.range(first, after, limit=limit, keys_only=True, revision=revision)
                found += part.kvs
                revision = revision or part.revision
        shown = found[:PAGE_KEYS]
        rows = [await self._row(store, kv, revision) for kv in shown]
        self._previews = {(kv.key, kv.mod_revision): row for kv, row in zip(shown, rows, strict=True)}
        return {"keys": rows, "next": found[PAGE_KEYS].key.hex() if len(found) > PAGE_KEYS else None}

    async def _row(self, store: StoreClient, listed: KeyValue, revision: int) -> Row:
        if known := self._previews.get((listed.key, listed.mod_revision)):
            return known
        (kv,) = (await store.range(listed.key, revision=revision)).kvs
        return {
            "id": kv.key.hex(),
            "key": request_text.key_range(kv.key),
            "value": value_text(kv.key, kv.value, _PREVIEW_BYTES),
            "bytes": len(kv.value),
            "revision": kv.mod_revision,
            "version": kv.version,
            "lease": lease_text(kv.lease),
        }


async def history(store: StoreClient, key: bytes, limit: int) -> Row:
    """Return the last changes of a key with their writers, the latest first, and why members have not given their
    record. Raises StoreError."""
    found = await key_history.read(store, key, limit=limit + 1)
    return {
        "key": request_text.key_range(key),
        "changes": [_change(each) for each in reversed(found.changes[-limit:])],
        "hasEarlier": len(found.changes) > limit,
        "failures": found.failures,
    }


def _change(change: key_history.KeyChange) -> Row:
    request = change.request
    return {
        "revision": change.revision,
        "isDelete": change.is_delete,
        "value": None if change.value is None else value_text(change.key, change.value, _VALUE_BYTES),
        "lease": lease_text(change.lease),
        "request": request
        and {
            "at": round(request.time_s * 1000),
            "client": request_text.client(request.client),
            "member": request_text.printable(request.member),
            "method": request.method,
            "outcome": request_text.outcome(request),
        },
    }


def value_text(key: bytes, value: bytes, max_bytes: int) -> str:
    """Return the beginning of a value as text. What a reader could not see is escaped, except for line ends."""
    if b"/secrets/" in key and _SECRET.search(value):
        return _HIDDEN
    lines = value[:max_bytes].decode(errors="backslashreplace").split("\n")
    rest = f"… ({len(value):,} bytes in all)" if len(value) > max_bytes else ""
    return "\n".join(map(request_text.printable, lines)) + rest


def lease_text(lease: int) -> str:
    return f"{lease:016x}" if lease else ""
