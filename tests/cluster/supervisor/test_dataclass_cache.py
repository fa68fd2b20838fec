"""The compiled methods of dataclasses are kept between starts."""

from __future__ import annotations

import builtins
import dataclasses

import pytest

from cluster.supervisor import dataclass_cache


@pytest.fixture
def compiled_by_a_start(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    dataclass_cache.end()

    def start(*fields):
        texts = []

        def counting(text, *more, **options):
            texts.append(text)
            return builtins.compile(text, *more, **options)

        monkeypatch.setattr(dataclass_cache, "compile", counting, raising=False)
        dataclass_cache.begin()
        made = dataclasses.make_dataclass("Point", fields, frozen=True)
        dataclass_cache.end()
        assert dataclasses.asdict(made(*fields)) == {each: each for each in fields}
        assert made(*fields) == made(*fields)
        assert "exec" not in vars(dataclasses)
        return len(texts)

    return start


def test_only_what_is_new_is_compiled(compiled_by_a_start):
    assert compiled_by_a_start("x", "y") > 0
    assert compiled_by_a_start("x", "z") > 0
    assert compiled_by_a_start("x", "y") == compiled_by_a_start("x", "z") == 0


@pytest.mark.parametrize(
    "spoil",
    [
        lambda file: file.write_bytes(file.read_bytes()[:-1]),
        lambda file: file.write_bytes(b""),
        lambda file: file.chmod(0o666),
    ],
    ids=["cut off", "empty", "writable by others"],
)
def test_a_file_that_cannot_be_trusted_is_not_used(compiled_by_a_start, tmp_path, spoil):
    first = compiled_by_a_start("x")
    spoil(next((tmp_path / "balsa").iterdir()))
    assert compiled_by_a_start("x") == first
