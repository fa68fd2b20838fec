"""Simulates stale reads: decides which reads of a restarted operator are answered as of an earlier revision. Pure.

Kubernetes does that in two ways. A list with resourceVersion=0 may come from the cache of an API server that lags.
And a process may be suspended after its lists, while another one goes on. So the first read of each collection that
the operator watches is old, until it shows that it runs in the present: by a write, or by any other read.
"""

from __future__ import annotations

from collections.abc import Container
from urllib.parse import urlencode

import orjson

from cluster.sweep.names import Resource
from control_plane.apiserver.messages import Query
from control_plane.apiserver.routes import RequestInfo
from control_plane.apiserver.watch_cache.entry import ADDED, encode_frame

_OF_A_SELECTION = ("labelSelector", "fieldSelector")


class OlderView:
    def __init__(self, revision: int, watched: Container[Resource]) -> None:
        self.revision = revision
        self._watched = watched
        self.is_in_the_present = self.was_seen = False
        self._read: set[tuple[str, ...]] = set()

    def covers(self, info: RequestInfo, query: Query) -> bool:
        """Note a read, and tell whether it gets the older view."""
        version = query.get("resourceVersion", [""])[0]
        if "continue" in query or (info.verb == "watch" and version not in ("", "0")):
            return False
        collection = (info.group, info.resource, info.namespace, info.label_selector, info.field_selector)
        if info.verb == "get" or collection in self._read or collection[:2] not in self._watched:
            self.is_in_the_present = True
            return False
        self._read.add(collection)
        is_old = version == "0" or not self.is_in_the_present
        self.was_seen |= is_old
        return is_old

    def list_query(self, query: Query) -> str:
        kept = {name: query[name] for name in _OF_A_SELECTION if name in query}
        return urlencode(
            {**kept, "resourceVersion": [self.revision], "resourceVersionMatch": ["Exact"]}, doseq=True
        )

    def watch_query(self, query: Query) -> str:
        return urlencode({**query, "resourceVersion": [self.revision]}, doseq=True)


def as_events(listing: bytes) -> bytes:
    """Turn a list in JSON into the events with which a watch begins."""
    listed = orjson.loads(listing)
    typed = {"apiVersion": listed["apiVersion"], "kind": listed["kind"].removesuffix("List")}
    return b"".join(encode_frame(ADDED, orjson.dumps(typed | each)) for each in listed["items"])
