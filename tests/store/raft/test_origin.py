"""The file that gives a restored cluster an ID of its own."""

from pathlib import Path

import pytest

from balsa_store.raft.errors import Corrupted
from balsa_store.raft.storage import origin
from balsa_store.raft.storage.disk import OsDisk

FORMAT_1 = bytes.fromhex("eacee53a19b25856")
BY_FLAGS = 0x1111111122222222


def test_format_1_is_written_and_replaces_the_lower_half_of_the_id(tmp_path: Path) -> None:
    origin.write(OsDisk(), tmp_path, b"seed")
    assert (tmp_path / "origin").read_bytes() == FORMAT_1
    assert origin.cluster_id(OsDisk(), tmp_path, BY_FLAGS) == 0x1111111119B25856


def test_without_the_file_the_id_follows_from_the_flags(tmp_path: Path) -> None:
    assert origin.cluster_id(OsDisk(), tmp_path, BY_FLAGS) == BY_FLAGS


def test_a_damaged_file_gives_no_id(tmp_path: Path) -> None:
    (tmp_path / "origin").write_bytes(FORMAT_1[:-1] + b"\0")
    with pytest.raises(Corrupted):
        origin.cluster_id(OsDisk(), tmp_path, BY_FLAGS)
