"""Released functions that today's code does not call any more still do their work."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import pytest

from balsa_compat import api, store, unused_control_plane, unused_node, wire_http2
from component_base.program.process import FatalError
from component_base.transport import http2_frames
from store.raft.disk import Disk
from store.raft.interface import Member
from tests.support.tables import outcome


def test_durations_and_sizes() -> None:
    assert api.parse_duration_s("1m30.5s") == 90.5
    assert outcome(ValueError, api.parse_duration_s, "soon") == "failed to parse duration @every soon"
    assert [len([*api.size("spec", {"storage": each})]) for each in ("-1n", "0", "1")] == [1, 0, 0]


def test_an_assumed_pod_is_forgotten_when_its_time_has_passed() -> None:
    pod, now = SimpleNamespace(uid="a"), [1001]
    cache = SimpleNamespace(_assumed={"a"}, _pods={"a": pod}, ttl_s=31, deadlines={})
    cache.clock, cache.forget = SimpleNamespace(monotonic=lambda: now[0]), cache._assumed.remove
    api.finish_binding(cache, "a")
    api.finish_binding(cache, "confirmed")
    found = [api.expire(cache) for now[0] in (1031, 1032, 1033)]
    assert (found, cache._assumed) == ([[], [pod], []], set())


def test_a_member_finds_itself_by_its_peer_url() -> None:
    members = [Member(1, "one", ("http://a",), (), False), Member(2, "", ("http://b",), (), True)]
    assert [each.name for each in store.find_own(members, "two", ["http://b", "http://c"])] == ["one", "two"]
    with pytest.raises(FatalError, match="no member with the peer URL http://c"):
        store.find_own(members, "two", ["http://c"])
    with pytest.raises(FatalError, match="is 'one', not 'two'"):
        store.find_own(members, "two", ["http://a"])


def test_a_file_is_appended_to_and_private(tmp_path: Path) -> None:
    for text in (b"one ", b"two"):
        file = store.append(print, Disk.__new__(Disk), tmp_path / "log")
        file.write(text)
        file.close()
    assert ((tmp_path / "log").read_bytes(), (tmp_path / "log").stat().st_mode) == (b"one two", 0o100600)


def test_small_functions(tmp_path: Path) -> None:
    (tmp_path / "pods" / "a").mkdir(parents=True)
    assert unused_node.known_on_disk(SimpleNamespace(_root=tmp_path)) == {"a"}
    assert unused_node.text_of(["web", "local"]) == "web.local."
    assert unused_control_plane.concerned(["cpu", "pods"], {"pods": 1, "memory": 2}) == {"pods"}
    assert unused_control_plane.encode_close(SimpleNamespace(can_close=True), 3) == b"\xff\x03"
    bucket = SimpleNamespace(_tokens=2.0, _refill=lambda: None)
    assert [unused_control_plane.try_take(bucket) for _ in range(3)] == [True, True, False]


def test_a_merge_patch_has_only_what_differs() -> None:
    source = {"gone": 1, "same": {"a": 1}, "more": 1000, "less": 2, "type": 1, "inner": {"a": 1, "b": 2}}
    target = {"new": 1, "same": {"a": 1}, "more": 1001, "less": 1, "type": True, "inner": {"a": 1, "b": 3}}
    patch = {"gone": None, "new": 1, "more": 1001, "less": 1, "type": True, "inner": {"b": 3}}
    assert unused_control_plane.create_merge_patch(source, target) == patch


def test_the_enumerations_of_http2_have_todays_numbers() -> None:
    for each in wire_http2.Setting:
        assert each == getattr(http2_frames, f"SETTING_{each.name}")
    assert [wire_http2.Type(each).name for each in (0, 4, 5, 9)] == [
        "DATA",
        "SETTINGS",
        "PUSH_PROMISE",
        "CONTINUATION",
    ]
    assert [int(each) for each in wire_http2.Flag.__members__.values()] == [0, 0x1, 0x1, 0x4, 0x8, 0x20]
