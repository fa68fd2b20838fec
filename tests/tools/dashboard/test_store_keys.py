"""The pages of the user's keys."""

import ssl

import pytest

from balsa_store.client import StoreClient
from balsa_tools.dashboard import store_keys
from tests.store.in_memory import MemoryStore

OF_KUBERNETES = ("/registry/secrets/default/db", "/registry.balsa_format", "balsa_format", "compact_rev_key")
OF_USER = ["/app/a", "/app/b", "/registry", "/registry0", "c", "z"]


@pytest.mark.parametrize(
    ("prefix", "expected"),
    [(b"", OF_USER), (b"/app/", OF_USER[:2]), (b"/reg", OF_USER[2:4]), (b"/registry/", []), (b"c", ["c"])],
)
async def test_the_pages_have_each_key_of_the_user_once(monkeypatch, prefix, expected):
    monkeypatch.setattr(store_keys, "PAGE_KEYS", 2)
    MemoryStore(monkeypatch).put(dict.fromkeys([*OF_KUBERNETES, *OF_USER], "value"))
    keys, pages, start = store_keys.Keys(), [], ""
    async with StoreClient(["https://127.0.0.1:1"], ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)) as store:
        while start is not None:
            page = await keys.page(store, "/registry", prefix, bytes.fromhex(start))
            pages.append([row["key"] for row in page["keys"]])
            start = page["next"]
    assert pages == [expected[at : at + 2] for at in range(0, len(expected) or 1, 2)]


@pytest.mark.parametrize(
    ("key", "value", "expected"),
    [
        (b"a", b'{"a": "\\n"}\nb', '{"a": "\\n"}\nb'),
        (b"a", b"\xff\x1b" + "\u202e".encode(), r"\xff\x1b\u202e"),
        (b"a", b"x" * 1000, "x" * 20 + "… (1,000 bytes in all)"),
        (b"/other/secrets/default/db", b"k8s\0hunter2", "(a Kubernetes Secret, hidden)"),
        (b"/other/secrets/default/db", b'{"data":{},"kind":"Secret"}', "(a Kubernetes Secret, hidden)"),
    ],
)
def test_a_value_is_bounded_text(key, value, expected):
    assert store_keys.value_text(key, value, 20) == expected
