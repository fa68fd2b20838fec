"""A watcher misses and repeats nothing when its stream is full, a revision comes in slices, or the store is new."""

import pytest

from balsa_store.lease.table import LeaseTable
from balsa_store.mvcc import slices
from balsa_store.mvcc.loader import loading
from balsa_store.mvcc.messages import DeleteRangeRequest, PutRequest
from balsa_store.mvcc.slices import finished
from balsa_store.mvcc.snapshot import MvccView
from balsa_store.watch import hub as hub_module
from balsa_store.watch import stream as stream_module
from balsa_store.watch.ranges import RangeIndex
from balsa_store.watch.stream import EVENT_OVERHEAD_BYTES, Spec
from tests.store.watch.hub_support import Bench, told

ALL = Spec(b"\0", b"\0")


@pytest.fixture
def bench():
    """The keys a, b and c are written at revision 2."""
    (made := Bench()).put(b"a", b"b", b"c")
    return made


def watch(bench, spec=ALL, start=0, progress_notify=False):
    stream = bench.open()
    bench.hub.create(stream, spec, start, progress_notify)
    return stream


def changes(bench, stream):
    return " ".join(told(bench.drain(stream))[1:])


def delete_in_slices(bench, monkeypatch):
    """Yield after each slice of the deletion of all keys, and publish it at the end."""
    monkeypatch.setattr(slices, "SLICE_KEYS", 1)
    for _ in bench.store.deleting(DeleteRangeRequest(b"\0", b"\0")):
        bench.hub.gather(bench.store.take_events())
        yield
    bench.hub.gather(bench.store.take_events())
    bench.hub.publish()


@pytest.mark.parametrize("has_company", [False, True])
@pytest.mark.parametrize(("start", "expected"), [(0, "-a@3 -b@3 -c@3 +a@4"), (4, "+a@4")])
def test_a_watcher_that_comes_between_two_slices_gets_the_whole_revision(
    bench, monkeypatch, has_company, start, expected
):
    early = watch(bench, ALL if has_company else Spec(b"c"))
    next(work := delete_in_slices(bench, monkeypatch))
    late = watch(bench, start=start)
    woken = bench.woken
    list(work)
    assert bench.woken - woken == (not has_company)
    bench.put(b"a")
    assert changes(bench, late) == expected
    assert changes(bench, early) == ("-a@3 -b@3 -c@3 +a@4" if has_company else "-c@3")


def test_slices_without_changes_make_no_watcher_late(bench):
    bench.hub.gather([])
    watch(bench)
    bench.hub.publish()
    assert bench.hub.unsynced == 0


@pytest.mark.parametrize(("start", "expected"), [(4, "+a@4 +a@5"), (6, "")])
def test_a_watcher_of_the_future_gets_its_part_of_a_batch(bench, start, expected):
    stream = watch(bench, start=start)
    for _ in range(3):
        bench.store.put(PutRequest(b"a"))
    bench.hub.notify(bench.store.take_events())
    assert changes(bench, stream) == expected


@pytest.mark.parametrize("prev_kv", [False, True])
@pytest.mark.parametrize(
    ("bound", "room", "has_room"), [("EVENTS", 0, 0), ("EVENTS", 1, 1), ("BYTES", 0, 0), ("BYTES", 1, 1)]
)
def test_an_outbox_is_full_at_either_bound(bench, monkeypatch, bound, room, has_room, prev_kv):
    used = 1 if bound == "EVENTS" else 2 + EVENT_OVERHEAD_BYTES + 2 * prev_kv
    monkeypatch.setattr(stream_module, f"MAX_OUTBOX_{bound}", used + room)
    stream = watch(bench, Spec(b"a", prev_kv=prev_kv))
    for _ in range(2):
        bench.put(b"a")
    assert (bench.hub.sync(stream), bench.hub.unsynced, bench.woken) == (False, 1 - has_room, 1)
    assert changes(bench, stream) == "+a@3 +a@4"


@pytest.mark.parametrize(("compacted", "expected"), [(2, "+a@2 +b@2 +c@2 +a@3"), (3, "canceled 3")])
def test_history_comes_in_turns_unless_it_is_compacted_between_them(bench, monkeypatch, compacted, expected):
    monkeypatch.setattr(hub_module, "SYNC_TURN_CHANGES", 1)
    stream = watch(bench, start=2)
    bench.put(b"a")
    bench.compact(compacted)
    assert bench.hub.sync(stream) is (compacted == 2)
    assert changes(bench, stream) == expected


def test_history_is_fetched_in_parts_and_only_what_is_wanted_is_sent(bench, monkeypatch):
    monkeypatch.setattr(hub_module, "SYNC_CHANGES", 1)
    for key in (b"x", b"a", b"x"):
        bench.put(key)
    assert changes(bench, watch(bench, Spec(b"a", b"b"), start=2)) == "+a@2 +a@4"
    assert changes(bench, watch(bench, Spec(b"x"), start=2)) == "+x@3 +x@5"


def test_a_new_store_continues_each_watcher_where_it_is(bench, monkeypatch):
    monkeypatch.setattr(stream_module, "MAX_OUTBOX_EVENTS", 1)
    lagging = watch(bench)
    quiet = watch(bench, Spec(b"c"))
    for key in (b"a", b"b"):
        bench.put(key)
    store = finished(loading(MvccView(bench.store).chunks(), LeaseTable()))
    store.put(PutRequest(b"c"))
    bench.hub.reset(store)
    assert (changes(bench, lagging), changes(bench, quiet)) == ("+a@3 +b@4 +c@5", "+c@5")


def test_progress_is_told_only_to_a_watcher_that_asked_and_has_all_there_is(bench, monkeypatch):
    monkeypatch.setattr(stream_module, "MAX_OUTBOX_EVENTS", 1)
    streams = {
        "idle": watch(bench, Spec(b"c"), progress_notify=True),
        "did not ask": watch(bench, Spec(b"c")),
        "of the future": watch(bench, Spec(b"c"), start=6, progress_notify=True),
        "of the next revision": watch(bench, Spec(b"c"), start=5, progress_notify=True),
        "lagging": watch(bench, progress_notify=True),
    }
    for key in (b"a", b"b"):
        bench.put(key)
    bench.hub.notify_progress()
    assert not any("progress 4" in told(stream.take()) for stream in streams.values())
    bench.hub.notify_progress()
    assert [name for name, stream in streams.items() if stream.take()] == ["idle", "of the next revision"]


def test_a_stream_has_a_bounded_number_of_watchers_with_ids_of_their_own(bench, monkeypatch):
    monkeypatch.setattr(hub_module, "MAX_WATCHERS_PER_STREAM", 2)
    created = [bench.hub.create(bench.stream, ALL, 0, False, id) for id in (7, 7, 0, 0)]
    assert [response and response.id for response in created] == [7, None, 0, None]


@pytest.mark.parametrize(
    "specs", [(Spec(b"a"), Spec(b"a", prev_kv=True)), (ALL, Spec(b"a", b"\0")), (ALL, ALL)]
)
def test_a_watcher_that_ends_takes_no_other_along_and_the_last_leaves_nothing(bench, specs):
    gone, staying = (watch(bench, spec) for spec in specs)
    bench.hub.close_stream(gone)
    bench.put(b"a")
    assert changes(bench, staying) == "+a@3"
    bench.hub.close_stream(staying)
    assert [*bench.hub._by_key, *bench.hub._ranges._by_prefix, *bench.hub._ranges._lengths] == []


def test_a_range_is_a_candidate_once_and_only_for_keys_near_it():
    index = RangeIndex()
    specs = [Spec(b"a/1", b"a0"), Spec(b"a/12", b"a/15"), Spec(b"b", b"b\0")]
    for spec in specs:
        index.add(spec)
    assert [index.candidates(key) for key in (b"a/", b"a.", b"a/13", b"b")] == [
        specs[:1],
        [],
        specs[:2],
        specs[2:],
    ]


def test_a_new_store_wakes_a_stream_whose_first_turn_of_history_has_nothing_for_it(bench, monkeypatch):
    monkeypatch.setattr(hub_module, "SYNC_CHANGES", 1)
    monkeypatch.setattr(hub_module, "SYNC_TURN_CHANGES", 1)
    (stream := watch(bench, Spec(b"a", b"b"))).take()
    store = finished(loading(MvccView(bench.store).chunks(), LeaseTable()))
    woken = bench.woken
    for key in (b"x", b"y", b"a"):
        store.put(PutRequest(key))
    bench.hub.reset(store)
    assert bench.woken > woken
    assert told(bench.drain(stream)) == ["+a@5"]


@pytest.mark.parametrize("prev_kv", [False, True])
@pytest.mark.parametrize("spec", [Spec(b"a"), Spec(b"a", b"b")], ids=["key", "range"])
def test_a_turn_of_catching_up_is_bounded_in_bytes(bench, monkeypatch, spec, prev_kv):
    monkeypatch.setattr(hub_module, "SYNC_BYTES", 3000)
    for _ in range(20):
        bench.store.put(PutRequest(b"a", b"x" * 1000))
    bench.store.take_events()
    stream = watch(bench, Spec(spec.key, spec.range_end, prev_kv), start=3)
    revisions = []
    while not stream.is_idle:
        assert stream.size_bytes < 3000 + 2200
        batches = [response.batch for response in stream.take() if response.batch]
        revisions += [event.record.mod_revision for batch in batches for event in batch.events]
        bench.hub.sync(stream)
    assert revisions == list(range(3, 23))
    assert bench.hub.unsynced == 0


def test_the_bound_in_bytes_does_not_divide_a_revision(bench, monkeypatch):
    monkeypatch.setattr(hub_module, "SYNC_BYTES", 1)
    bench.put(b"a")
    _, first = watch(bench, start=2).take()
    assert (first.revision, len(first.batch.events)) == (2, 3)


def test_a_watcher_that_takes_fragments_gets_longer_responses(bench, monkeypatch):
    monkeypatch.setattr(hub_module, "SYNC_BYTES", 1)
    bench.put(b"a")
    bench.hub.create(stream := bench.open(), ALL, 2, False, fragment=True)
    _, first = stream.take()
    assert (first.revision, len(first.batch.events)) == (3, 4)
