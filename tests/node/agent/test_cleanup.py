from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from node import linux
from node.agent.volumes.cleanup import remove


def test_directories_that_nobody_may_enter_go_too(tmp_path: Path) -> None:
    """An overlay leaves such, one in another."""
    root = tmp_path / "layer"
    inner = root / "work" / "work" / "incompat"
    inner.mkdir(parents=True)
    for each in (inner, inner.parent, inner.parent.parent):
        each.chmod(0)

    def remove_without_capabilities() -> None:
        linux.set_capabilities(0, 0, 0)  # of this thread
        remove(root)

    with ThreadPoolExecutor(1) as thread:
        thread.submit(remove_without_capabilities).result()
    assert not root.exists()


def test_a_link_goes_and_what_it_leads_to_stays(tmp_path: Path) -> None:
    (tmp_path / "outside").mkdir()
    (tmp_path / "outside/file").touch()
    (tmp_path / "volume").mkdir()
    for link in ("link", "volume/link"):
        (tmp_path / link).symlink_to(tmp_path / "outside")
    for name in ("link", "volume", "absent"):
        remove(tmp_path / name)
    assert sorted(each.name for each in tmp_path.rglob("*")) == ["file", "outside"]


def test_the_entries_of_a_read_only_directory_go_too(tmp_path: Path) -> None:
    (tmp_path / "volume/read-only/directory").mkdir(parents=True)
    (tmp_path / "volume/other").mkdir()
    (tmp_path / "volume/other/file").touch()
    for each in (tmp_path / "volume").iterdir():
        each.chmod(0o500)
    with ThreadPoolExecutor(1, initializer=linux.set_capabilities, initargs=(0, 0, 0)) as thread:
        thread.submit(remove, tmp_path / "volume").result()
    assert list(tmp_path.iterdir()) == []
