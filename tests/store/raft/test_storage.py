"""A data directory with a part missing, damaged or of another member is refused, by a start and when it is read
offline."""

import errno
import os
from dataclasses import replace

import pytest

from store.raft import offline
from store.raft.disk import OsDisk
from store.raft.errors import Corrupted, Forgotten, StorageError
from store.raft.storage import is_unused, open_storage
from tests.store.raft.memory_disk import MemoryDisk
from tests.store.raft.simulated import SimulatedCluster, small


class Stopped:
    """The directory of a member that has written several segments, and with `snapshots` has dropped the first."""

    def __init__(self, snapshots):
        cluster = SimulatedCluster(
            "A", snapshot_count=10 if snapshots else 1000, catch_up_entries=0, limits=small()
        )
        member = cluster.elect("A")
        for _ in range(35):
            member.propose(bytes(1000))
            cluster.run(0.04)
        self.config, self.disk = member.config, cluster.kill("A")
        self.directory = self.config.data_dir / "member"

    def files(self, folder, suffix=""):
        names = self.disk.list(self.directory / folder)
        return [self.directory / folder / each for each in names if each.endswith(suffix)]

    def remove(self, paths):
        for each in paths:
            self.disk.remove(each)

    def start(self):
        return open_storage(self.config, self.disk)

    def read(self, up_to_damage=False):
        return offline.read(self.disk, self.config.data_dir, up_to_damage)


def test_a_log_without_the_snapshot_that_it_follows():
    member = Stopped(snapshots=True)
    member.remove(member.files("snap"))
    for way in (member.start, member.read):
        with pytest.raises(Corrupted, match="no snapshot"):
            way()


def test_neither_a_log_nor_a_snapshot():
    member = Stopped(snapshots=False)
    member.remove(member.files("wal"))
    with pytest.raises(Forgotten, match="is missing, so this member cannot continue"):
        member.start()
    with pytest.raises(Corrupted, match="neither a log nor a snapshot"):
        member.read()


@pytest.mark.parametrize("damage", ["missing", "cut short", "without its header"])
def test_lost_entries_in_the_middle_end_what_can_be_read(damage):
    member = Stopped(snapshots=False)
    whole, second = member.read().state.entries, member.files("wal", ".wal")[1]
    match damage:
        case "missing":
            member.remove([second])
        case "cut short":
            member.disk.truncate(second, member.disk.size(second) - 100)
        case "without its header":
            member.disk.corrupt(second, 0)
    for way in (member.start, member.read):
        with pytest.raises(Corrupted):
            way()
    saved = member.read(up_to_damage=True)
    if damage == "without its header":  # which holds no entry
        assert (saved.damage, saved.state.entries) == (None, whole)
    else:
        assert (saved.damage.path, 5 < len(saved.state.entries) < 20) == (second, True)
    assert saved.state.entries == whole[: len(saved.state.entries)]


def test_a_damaged_identity():
    member = Stopped(snapshots=False)
    member.disk.corrupt(member.directory / "identity", 6)
    with pytest.raises(Corrupted, match="checksum"):
        member.start()


def test_the_directory_of_another_member():
    member = Stopped(snapshots=False)
    member.config = replace(member.config, name="B", initial_members={"B": ["https://B:2380"]})
    with pytest.raises(StorageError, match="belongs to member 'A', not to 'B'"):
        member.start()


def test_a_member_is_one_of_its_initial_cluster():
    with pytest.raises(ValueError, match=r"'B' is not in the initial cluster \['A'\]"):
        replace(SimulatedCluster("A").members["A"].config, name="B")


def test_only_a_directory_that_has_promised_nothing_is_unused():
    member = Stopped(snapshots=False)
    data_dir = member.config.data_dir
    assert (is_unused(data_dir, member.disk), is_unused(data_dir, MemoryDisk())) == (False, True)


def test_a_short_write_is_finished_or_is_an_error(tmp_path, monkeypatch):
    write, pwrite = os.write, os.pwrite
    files = OsDisk().create(tmp_path / "a.snap"), OsDisk().overwrite(tmp_path / "mark")
    with monkeypatch.context() as patch:
        patch.setattr(os, "write", lambda descriptor, data: write(descriptor, data[:3]))
        patch.setattr(os, "pwrite", lambda descriptor, data, at: pwrite(descriptor, data[:3], at))
        files[0].write(b"a whole record")
        with pytest.raises(OSError, match=os.strerror(errno.ENOSPC)):
            files[1].write(b"a whole record")
    for each in files:
        each.close()
    assert (tmp_path / "a.snap").read_bytes() == b"a whole record"
