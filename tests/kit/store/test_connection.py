"""How the public client finds a store, what it leaves in a user's process, and its blocking form."""

import asyncio
import inspect
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from balsa_cluster import store as public
from balsa_cluster.store import BlockingStore, Put, Store, StoreError, Unavailable, connect
from tests.kit.store.client_support import files_of
from tests.store.members import Member, isolated
from tests.support.layout import python_path
from tests.support.ports import free_port

ROOT = Path(__file__).parents[3]


@pytest.mark.integration
def test_a_users_own_package_called_store_is_left_alone(tmp_path):
    (tmp_path / "store.py").write_text("mine = True\n")
    script = (
        "import sys, store, balsa_cluster.store;"
        "print(store.mine, [each for each in sys.modules if each.startswith(('store.', 'certs'))])"
    )
    done = subprocess.run(
        [sys.executable, "-c", script], cwd=tmp_path, env={"PYTHONPATH": python_path()}, capture_output=True
    )
    assert (done.stdout, done.stderr) == (b"True []\n", b"")


@pytest.mark.parametrize(
    ("arguments", "error", "message"),
    [
        ({}, Unavailable, "no endpoints are given, and there is no cluster in"),
        ({"endpoints": []}, StoreError, "at least one endpoint"),
        ({"endpoints": "ftp://127.0.0.1:1"}, StoreError, "not an endpoint"),
        ({"endpoints": "127.0.0.1:1", "cacert": "/missing"}, StoreError, r"certificates \(/missing\)"),
    ],
)
def test_settings_that_cannot_work(tmp_path, monkeypatch, arguments, error, message):
    monkeypatch.setenv("BALSA_HOME", str(tmp_path))
    monkeypatch.delenv("ETCDCTL_ENDPOINTS", raising=False)
    threads = threading.active_count()
    with pytest.raises(error, match=message), connect(**arguments):
        pass
    assert threading.active_count() <= threads


def test_both_forms_have_the_same_methods_and_the_guide_has_them_all():
    def methods(kind):
        found = {name: var for name, var in vars(kind).items() if not name.startswith("_")}
        return {name: inspect.signature(member).parameters for name, member in found.items()}

    guide = (ROOT / "docs/reference/python-client.md").read_text()
    assert methods(BlockingStore) == methods(Store)
    assert [name for name in (*methods(Store), *public.__all__) if f"`{name}" not in guide] == []


async def test_without_asyncio(tmp_path, tls, monkeypatch):
    def use(urls):
        with connect(urls, **files_of(tls), timeout_s=30) as store, store.watch("a") as changes:
            with store.lock("report") as lock, store.lease() as lease:
                assert store.txn([lock.held], [Put("a", "1", lease)]).succeeded
                assert store.get("a").text == "1"
            with pytest.raises(KeyboardInterrupt), store.campaign("boss", "me"):  # noqa: PT012
                assert store.leader("boss").text == "me"
                raise KeyboardInterrupt
            store.put("a", "2")
            assert store.delete("a") == 1
            assert [bool(next(changes).entry) for _ in range(4)] == [True, False, True, False]
            return store.list()

    member = Member(tmp_path, tls, "m1", free_port(), f"m1=https://127.0.0.1:{free_port()}")
    with isolated(monkeypatch):
        await member.start()
        try:
            assert await asyncio.to_thread(use, member.url) == []
        finally:
            await member.terminate()
