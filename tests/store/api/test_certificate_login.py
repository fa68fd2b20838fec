"""While authentication is on, Balsa's own client has the rights that its certificate would have over gRPC."""

import asyncio
import shutil
from contextlib import suppress

import pytest

from balsa_store.auth import messages as m
from balsa_store.auth.passwords import hash_password
from balsa_store.client import PermissionDenied, StoreError
from balsa_store.client.login import Login
from balsa_store.member import command_line
from balsa_store.state import log_commands
from tests.store.members import running_cluster
from tests.support.waiting import eventually

pytestmark = [pytest.mark.usefixtures("in_process"), pytest.mark.costly]


async def enable_authentication(cluster, role="app"):
    """The user `client`, whom the tests' certificate names, gets `role`. The role `app` may use keys under app/."""
    for command in (
        m.UserAdd("root", b""),
        m.UserGrantRole("root", "root"),
        m.RoleAdd("app"),
        m.RoleGrantPermission("app", m.Permission("READWRITE", b"app/", b"app0")),
        m.UserAdd("client", b""),
        m.UserGrantRole("client", role),
        m.UserAdd("guest", hash_password("secret")),
        m.Enable(),
    ):
        result = await cluster.members[0].engine.propose(log_commands.encode(command))
        assert not isinstance(result, Exception), result


async def open_channel(client):
    (endpoint,) = client._transport.endpoints.all
    await client.range(b"app/")
    await eventually(lambda: endpoint.channel(asyncio.get_running_loop().time()))


@pytest.mark.parametrize("named_writes", [False, True], ids=["plain", "named"])
@pytest.mark.parametrize("value_bytes", [1, 300_000], ids=["channel", "http"])
async def test_the_certificate_has_its_users_rights_and_no_more(tls, tmp_path, named_writes, value_bytes):
    async with running_cluster(tmp_path, tls) as cluster, cluster.client(named_writes=named_writes) as client:
        await open_channel(client)  # A connection from before the switch must keep working too.
        await enable_authentication(cluster)
        watch = client.watch(b"app/key")
        await anext(watch)
        lease = await client.lease_grant(60)
        await client.put(b"app/key", b"x" * value_bytes, lease.id)
        assert len((await anext(watch)).events[0].kv.value) == value_bytes
        assert await client.lease_keep_alive(lease.id) == 60
        assert (await client.status()).leader
        for refused in (
            lambda: client.put(b"other", b"x" * value_bytes),
            lambda: client.range(b"other"),
            lambda: anext(client.watch(b"other")),
            lambda: client.compact(2),
            lambda: client.member_add(["https://127.0.0.1:2999"], is_learner=True),
        ):
            with pytest.raises(PermissionDenied, match="permission denied"):
                await refused()


async def test_a_login_outranks_the_certificate(tls, tmp_path):
    async with (
        running_cluster(tmp_path, tls) as cluster,
        cluster.client(login=Login("guest", "secret")) as client,
    ):
        await client.put(b"key", b"1")
        await enable_authentication(cluster, "root")
        with pytest.raises(PermissionDenied, match="permission denied"):
            await client.put(b"key", b"2")


@pytest.mark.parametrize("named_writes", [False, True])
async def test_a_certificate_names_nobody_without_client_cert_auth(tls, tmp_path, named_writes):
    (path := tmp_path / "etcd.yml").write_text("client-transport-security: {client-cert-auth: false}")
    flags = command_line.read([f"--config-file={path}"], {}).words
    async with (
        running_cluster(tmp_path, tls, flags=flags) as cluster,
        cluster.client(named_writes=named_writes) as client,
    ):
        await open_channel(client)
        await enable_authentication(cluster, "root")
        for refused in (lambda: client.put(b"key", b""), lambda: client.range(b"key"), client.status):
            with pytest.raises(PermissionDenied, match="user name is empty"):
                await refused()


async def restart_without_data(member):
    await member.kill()
    shutil.rmtree(member.data_dir)
    await member.start()


async def test_a_member_replaces_itself_with_the_certificate_of_an_administrator(tls, tmp_path):
    files = [
        f"--join-{kind}-file={tls.directory}/client.{end}" for kind, end in (("cert", "crt"), ("key", "key"))
    ]
    async with (
        running_cluster(tmp_path, tls, size=3, flags=["--rejoin", *files]) as cluster,
        cluster.client(cluster.urls[0]) as client,
    ):
        await enable_authentication(cluster, "root")
        old_id = cluster.members[2].id
        await restart_without_data(cluster.members[2])

        async def is_replaced():
            with suppress(StoreError):
                return any(
                    it.name == "m3" and it.id != old_id and not it.is_learner for it in await client.members()
                )

        await eventually(is_replaced)


async def test_a_peer_certificate_does_not_change_the_members(tls, tmp_path):
    async with (
        running_cluster(tmp_path, tls, size=3, flags=["--rejoin"]) as cluster,
        cluster.client(cluster.urls[0]) as client,
    ):
        await enable_authentication(cluster, "root")
        before = await client.members()
        await restart_without_data(cluster.members[2])
        assert "--join-cert-file" in (await cluster.members[2].ended())[1]
        assert await client.members() == before
