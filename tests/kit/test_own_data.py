"""Undoing a test's changes to keys, leases, users and roles, against one member in this process."""

import time
from asyncio import to_thread
from types import SimpleNamespace

import pytest

from balsa_cluster import own_data
from balsa_cluster.own_data import OwnData
from balsa_store.auth.messages import Permission
from balsa_store.backup import snapshot_file
from balsa_store.cli import snapshot_command
from balsa_store.client import StoreClient
from tests.store.members import Member, isolated, ready
from tests.store.tls_files import tls  # noqa: F401
from tests.support.ports import free_port

TTL_S = 3600
READ = Permission("READ", b"app/", b"app0")
WRITE = Permission("WRITE", b"app/", b"app0")


@pytest.fixture
async def store(tmp_path, tls, monkeypatch):  # noqa: F811
    member = Member(tmp_path, tls, "m1", free_port(), f"m1=https://127.0.0.1:{free_port()}")
    with isolated(monkeypatch):
        await member.start()
        async with StoreClient([member.url], tls.client_context(), 60) as client:
            await ready(client)
            yield SimpleNamespace(url=member.url, tls=tls, client=client)
        await member.terminate()


@pytest.fixture
def client(store):
    return store.client


@pytest.fixture
def cluster(store, tmp_path):
    """The part of a `Cluster` that leads to its store."""
    home = tmp_path / "home"
    home.mkdir()
    (home / "control.sock").touch()
    (home / "pki").symlink_to(store.tls.directory)
    files = {"cacert": "ca.crt", "cert": "client.crt", "key": "client.key"}
    flags = {"endpoints": store.url} | {flag: str(home / "pki" / name) for flag, name in files.items()}
    variables = {f"ETCDCTL_{flag.upper()}": value for flag, value in flags.items()}

    return SimpleNamespace(_balsa=SimpleNamespace(home=home, store_variables=lambda: variables))


async def recorded(cluster, has_kubernetes=True):
    data = OwnData(cluster, has_kubernetes)
    await to_thread(data.record)
    return data


async def put(client, *keys, value=b"old", lease=0):
    for key in keys:
        await client.put(key, value, lease)


async def entries(client):
    return {entry.key: entry for entry in (await client.range(b"\0", b"\0")).kvs}


async def values(client):
    return {key: entry.value for key, entry in (await entries(client)).items()}


async def test_only_the_keys_that_differ_are_written(client, cluster):
    await put(client, b"changed", b"deleted", b"untouched")
    untouched = (await entries(client))[b"untouched"]
    data = await recorded(cluster)
    await put(client, b"a", b"changed", b"e", b"f", b"\xff", value=b"new")
    await client.delete_range(b"deleted")
    await to_thread(data.restore)
    assert await values(client) == dict.fromkeys([b"changed", b"deleted", b"untouched"], b"old")
    assert (await entries(client))[b"untouched"] == untouched


@pytest.mark.parametrize("has_kubernetes", [True, False])
async def test_the_keys_and_leases_of_kubernetes_are_left_alone(client, cluster, has_kubernetes):
    data = await recorded(cluster, has_kubernetes)
    await client.lease_grant(TTL_S, 1)
    await put(client, b"/registry/events/a", lease=1)
    await put(client, b"/a", b"/z")  # The keys of Kubernetes sort between these two.
    await to_thread(data.restore)
    assert list(await values(client)) == ([b"/registry/events/a"] if has_kubernetes else [])
    assert await client.leases() == ([1] if has_kubernetes else [])


async def test_new_leases_are_revoked_and_revoked_ones_return_unless_they_have_expired(
    client, cluster, monkeypatch
):
    kept = 1
    revoked = 2
    expired = 3
    new = 4
    for lease, ttl_s in ((kept, TTL_S), (revoked, 3 * TTL_S), (expired, TTL_S)):
        await client.lease_grant(ttl_s, lease)
        await put(client, b"key-%d" % lease, lease=lease)
    data = await recorded(cluster)
    await client.lease_grant(TTL_S, new)
    await put(client, b"key-1", lease=new)
    for lease in (revoked, expired):
        await client.lease_revoke(lease)
    await put(client, b"key-3", value=b"new")
    monkeypatch.setattr(own_data, "time", SimpleNamespace(monotonic=lambda: time.monotonic() + 2 * TTL_S))
    await to_thread(data.restore)
    leases = {key: entry.lease for key, entry in (await entries(client)).items()}
    assert leases == {b"key-1": kept, b"key-2": revoked}
    assert sorted(await client.leases()) == [kept, revoked]
    assert (await client.lease_time_to_live(revoked)).granted_ttl_s == 3 * TTL_S


@pytest.mark.parametrize(("leases", "at_once"), [(3, 1), (40, 3)])
async def test_many_leases_are_read_several_at_a_time(client, cluster, monkeypatch, leases, at_once):
    for lease in range(1, leases + 1):
        await client.lease_grant(TTL_S, lease)
    time_to_live = StoreClient.lease_time_to_live
    pending = set()
    counts = []

    async def counted(self, id, keys):
        pending.add(id)
        counts.append(len(pending))
        answer = await time_to_live(self, id, keys)
        pending.remove(id)
        return answer

    monkeypatch.setattr(StoreClient, "lease_time_to_live", counted)
    data = await recorded(cluster)
    assert len(counts) == leases
    assert max(counts) == at_once
    await client.lease_revoke(leases)
    await to_thread(data.restore)
    assert len(await client.leases()) == leases


async def test_roles_and_their_grants_are_restored(client, cluster):
    auth = client.auth
    await auth.add_user("app", None)
    for role in ("changed", "deleted"):
        await auth.add_role(role)
        await auth.grant_permission(role, READ)
    await auth.grant_role("app", "deleted")
    data = await recorded(cluster)
    await auth.grant_permission("changed", WRITE)
    await auth.grant_permission("changed", Permission("READ", b"other", b""))
    await auth.grant_role("app", "changed")
    await auth.delete_role("deleted")
    await auth.add_role("new")
    await auth.add_user("new", None)
    await to_thread(data.restore)
    roles = {role: await auth.permissions(role) for role in await auth.roles()}
    assert roles == {"changed": [READ], "deleted": [READ]}
    assert {user: await auth.user_roles(user) for user in await auth.users()} == {"app": ["deleted"]}


async def test_passwords_are_restored(client, cluster, tmp_path):
    async def password_hashes():
        backup = tmp_path / "backup.db"
        variables = cluster._balsa.store_variables()
        flags = [f"--{name.removeprefix('ETCDCTL_').lower()}={value}" for name, value in variables.items()]
        assert not await to_thread(snapshot_command.main, ["save", str(backup), *flags])
        return {user.name: user.password_hash for user in snapshot_file.accounts(backup).users}

    auth = client.auth
    for user, password in {"changed": "a", "deleted": "b", "loses": "c", "gains": None}.items():
        await auth.add_user(user, password)
    before = await password_hashes()
    data = await recorded(cluster)
    await auth.set_password_hash("changed", before["deleted"])
    for user in ("deleted", "loses", "gains"):
        await auth.delete_user(user)
    await auth.add_user("loses", None)
    await auth.add_user("gains", "d")
    await to_thread(data.restore)
    assert await password_hashes() == before


@pytest.mark.parametrize("was_enabled", [False, True])
async def test_authentication_is_switched_back(client, cluster, was_enabled):
    auth = client.auth
    await auth.add_role("root")
    for user in ("root", "client"):  # "client" is the name in the certificate.
        await auth.add_user(user, None)
        await auth.grant_role(user, "root")
    if was_enabled:
        await auth.enable()
    data = await recorded(cluster)
    await (auth.disable() if was_enabled else auth.enable())
    await to_thread(data.restore)
    assert await auth.is_enabled() == was_enabled


async def test_an_existing_etcd_is_never_changed(client, cluster, store):
    cluster._balsa.store_variables()["ETCDCTL_CERT"] = str(store.tls.directory / "client.crt")
    data = await recorded(cluster)
    await put(client, b"theirs")
    await to_thread(data.restore)
    assert list(await values(client)) == [b"theirs"]


async def test_nothing_is_undone_if_the_cluster_was_stopped_at_the_last_record(client, cluster):
    data = await recorded(cluster)
    await put(client, b"key")
    (socket := cluster._balsa.home / "control.sock").unlink()
    await to_thread(data.record)
    socket.touch()
    await to_thread(data.restore)
    assert list(await values(client)) == [b"key"]
