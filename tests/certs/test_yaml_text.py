"""YAML as kubectl reads it: the tables hold what `kubectl label --local -o json` of 1.33 answers."""

from __future__ import annotations

from typing import Any

import pytest
import yaml

from certs.yaml_text import dump, load, load_all

VALUES: dict[str, Any] = {
    "12:30": "12:30",
    "2024-01-01": "2024-01-01",
    "=": "=",
    "<<": "<<",
    "1.2.3": "1.2.3",
    "1e400": "1e400",
    "yes": True,
    "n": False,
    "oN": "oN",
    "": None,
    "~": None,
    "012": 10,
    "08": 8,
    "0x1F": 31,
    "-0b11": -3,
    "1_000": 1000,
    "1e3": 1000,
    "1.0": 1,
    "-.5": -0.5,
    "99999999999999999999": 10**20,
    "'12'": "12",
    "!!str 12": "12",
    "!!int '0644'": 420,
    "!!binary aGk=": "hi",
    "0o17": 15,
    "017": 15,
    "0x_1F": 31,
    "0x_": "0x_",
    "._": "._",
    "_1": "_1",
    "1e1_0": 10**10,
    "1e21": 1e21,
    "-.nan": "-.nan",
    "1:2:3.5": "1:2:3.5",
    "2024-01-01T10:00:00Z": "2024-01-01T10:00:00Z",
    "! 12": "12",
    "!custom 12": "12",
    "!!float 0x10": 16,
    "!!set {a, b}": {"a": None, "b": None},
    "!!omap [a: 1]": [{"a": 1}],
    "{1: a, 1.5: b, yes: c, 0x10: d, 1e3: e}": {"1": "a", "1.5": "b", "true": "c", "16": "d", "1000": "e"},
    "{a: 1, a: 2}": {"a": 2},
    "{<<: {a: 1, b: 1}, a: 2}": {"a": 2, "b": 1},
    "{a: 2, <<: {a: 1, b: 1}}": {"a": 1, "b": 1},
    "{<<: [{a: 1}, {a: 2, b: 2}]}": {"a": 1, "b": 2},
    "{'<<': {a: 1}}": {"<<": {"a": 1}},
    "[&x 1, &x 2, *x]": [1, 2, 2],
}


@pytest.mark.parametrize(("text", "value"), VALUES.items(), ids=[each or "nothing" for each in VALUES])
def test_words(text: str, value: Any) -> None:
    found = load(f"a: {text}")["a"]
    assert (found, type(found)) == (value, type(value))


@pytest.mark.parametrize(
    "text",
    [
        ".inf",
        "!!bool maybe",
        "!!int x",
        "!!binary ?",
        "!!null x",
        "{~: a}",
        "{[1]: a}",
        "{<<: 1}",
        "&x [*x]",
    ],
)
def test_refused(text: str) -> None:
    with pytest.raises(yaml.YAMLError):
        load(f"a: {text}")


def test_several_documents() -> None:
    assert list(load_all("a: 1\n---\nb: 2\n")) == [{"a": 1}, {"b": 2}]


TEXT = "a: |\n  ä\n  b\n"
FILES = {
    "BOM": TEXT.encode("utf-8-sig"),
    "CRLF": TEXT.replace("\n", "\r\n").encode(),
    "UTF-16": TEXT.encode("utf-16"),
    "UTF-16, big-endian": ("\ufeff" + TEXT).encode("utf-16-be"),
    "BOM of a second file": f"# nothing\n---\n\ufeff{TEXT}".encode(),
    "empty documents": f"---\n# x\n--- # y\n{TEXT}...\n".encode(),
}


@pytest.mark.parametrize("raw", FILES.values(), ids=FILES)
def test_files(raw: bytes) -> None:
    assert [each for each in load_all(raw) if each] == [{"a": "ä\nb\n"}]


def test_json_with_a_surrogate_pair() -> None:
    assert list(load_all(b'{"a":\n\t"\\ud83d\\ude00"}')) == [{"a": "\U0001f600"}]


def test_a_tag_runs_no_code() -> None:
    assert load("!!python/object/apply:os.getpid []") == []


def test_nesting_is_bounded() -> None:
    with pytest.raises(yaml.YAMLError, match="depth"):
        load("[" * 300 + "]" * 300)


def test_what_is_written_is_read_back() -> None:
    value = {"strings": [*VALUES, ".inf"], "values": [*VALUES.values(), 1e-7], "keys": dict.fromkeys(VALUES)}
    assert load(dump(value)) == yaml.safe_load(dump(value)) == value
