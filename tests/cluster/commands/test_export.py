"""`balsa export` of a cluster that cannot be asked, into a directory that was used before."""

from __future__ import annotations

from pathlib import Path

from cluster.commands.export import export
from cluster.home import Home


def test_nothing_of_a_former_export_stays_and_nothing_else_goes(tmp_path: Path) -> None:
    home, directory = Home(tmp_path / "home"), tmp_path / "export"
    home.create()
    for name in ("store-1", "store-3"):
        home.log_of(name).touch()
    assert "no cluster is running" in export(home, directory)
    (directory / "components" / "mine.log").touch()
    home.log_of("store-3").unlink()
    export(home, directory)
    assert sorted(each.name for each in (directory / "components").iterdir()) == ["mine.log", "store-1.log"]
