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
