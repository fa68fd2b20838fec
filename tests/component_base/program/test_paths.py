"""A path that cannot be looked up does not count as absent."""

import pytest

from balsa_base.program import paths
from tests.support.mishaps import obeying_modes


@pytest.mark.parametrize(
    ("test", "expected"),
    [(paths.exists, ["directory", "file"]), (paths.is_dir, ["directory"]), (paths.is_file, ["file"])],
)
def test_what_is_there(tmp_path, test, expected):
    (tmp_path / "directory").mkdir()
    (tmp_path / "file").touch()
    (tmp_path / "loop").symlink_to("loop")
    names = ["directory", "file", "absent", "file/below", "loop"]
    assert [name for name in names if test(tmp_path / name)] == expected


@pytest.mark.parametrize("test", [paths.exists, paths.is_dir, paths.is_file])
def test_a_path_in_a_closed_directory_raises(tmp_path, test):
    (tmp_path / "closed").mkdir(0)
    with obeying_modes(), pytest.raises(PermissionError):
        test(tmp_path / "closed/file")


def test_a_path_that_cannot_be_looked_up_may_exist(tmp_path):
    (tmp_path / "closed").mkdir(0)
    with obeying_modes():
        names = [name for name in ("closed", "closed/file", "absent") if paths.may_exist(tmp_path / name)]
    assert names == ["closed", "closed/file"]


def test_a_pattern_fails_only_on_a_closed_directory_that_could_hide_a_match(tmp_path):
    for name in ("node-2/host", "node-1/host", "node-1/other", "other/host"):
        (tmp_path / name).mkdir(parents=True)
    (tmp_path / "node-file").touch()
    (tmp_path / "other").chmod(0)
    with obeying_modes():
        assert paths.glob(tmp_path, "node-*/host") == [tmp_path / "node-1/host", tmp_path / "node-2/host"]
        assert paths.glob(tmp_path / "absent", "*") == []
        with pytest.raises(PermissionError):
            paths.glob(tmp_path, "*/host")
    (tmp_path / "other").chmod(0o700)
