"""Which edits `balsa up --watch` notices, and when."""

from __future__ import annotations

import shutil
from contextlib import closing

import pytest

from cluster.application import edits, watched
from cluster.cluster_file import reader
from tests.waiting import until


@pytest.fixture
def files(tmp_path):
    for name, text in {
        "balsa.yaml": "images: [{name: a, build: web}]\nmanifests: [k8s]",
        "k8s/a.yaml": "",
        "web/Dockerfile": "",
        "web/.dockerignore": "\ufeff*.md\r\n# a.py\n!KEPT.md\n/node_modules/\n**/*.log\nDockerfile\n",
    }.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    return watched.of(reader.read(tmp_path / "balsa.yaml"), [tmp_path / "web/state"])


@pytest.fixture
def following(files):
    with closing(edits.Edits()) as made:
        made.follow(files)
        yield made


@pytest.mark.parametrize("name", ["a.py", "KEPT.md", "docs/a.md", "src/node_modules/a", "Dockerfile", ""])
def test_a_file_of_the_context_is_built(files, tmp_path, name):
    path = tmp_path / "web" / name
    assert (files.has(path), len(files.builds([path])), files.declares(path)) == (True, 1, False)


@pytest.mark.parametrize(
    "name", ["a.md", "node_modules/a/b", "a.log", "x/y/a.log", ".git/index", ".a.py.swp", "a~", "state/wal"]
)
def test_ignored_files_and_those_of_tools_do_not_count(files, tmp_path, name):
    assert not files.has(tmp_path / "web" / name)


def test_an_edit_is_noticed_also_in_a_folder_that_was_made_again(following, files, tmp_path):
    (tmp_path / "notes.txt").touch()
    (tmp_path / "draft").write_text("")
    (tmp_path / "draft").replace(tmp_path / "balsa.yaml")
    assert following.take()[0] == [tmp_path / "balsa.yaml"]
    shutil.rmtree(tmp_path / "k8s")
    (tmp_path / "k8s").mkdir()
    while tmp_path / "k8s" not in following.take()[0]:
        pass
    following.follow(files)
    (tmp_path / "k8s/b.yaml").touch()
    while tmp_path / "k8s/b.yaml" not in following.take()[0]:
        pass


def test_a_half_saved_file_is_waited_for(following, tmp_path, monkeypatch):
    def finish_later(path):
        if is_open := is_being_written(path):
            file.write("rest")
            file.close()
        return is_open

    is_being_written = edits._is_being_written
    monkeypatch.setattr(edits, "_is_being_written", finish_later)
    with (tmp_path / "web/a.py").open("w") as file:
        assert [each.read_text() for each in following.take()[0]] == ["rest"]


def test_a_change_of_mode_is_an_edit(following, tmp_path):
    (tmp_path / "web" / "Dockerfile").chmod(0o755)
    until(following.are_waiting)
    assert following.take()[0] == [tmp_path / "web" / "Dockerfile"]
