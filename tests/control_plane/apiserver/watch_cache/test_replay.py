"""Changes from before a cache's history, which are read from the store again."""

from types import SimpleNamespace

from control_plane.apiserver.watch_cache.replay import Replay
from store.client import Event, KeyValue, WatchResponse


async def test_the_change_at_the_last_revision_is_included(monkeypatch):
    async def stream():
        yield WatchResponse(9, [Event(KeyValue(mod_revision=each)) for each in (4, 5, 6)])

    monkeypatch.setattr(
        Replay, "_change", lambda _, __, event, ___: SimpleNamespace(kv=event.kv, size_bytes=int)
    )
    found = await Replay(None, None)._collect(stream(), b"", 5, has_progress=False)
    assert [each.kv.mod_revision for each in found] == [4, 5]
