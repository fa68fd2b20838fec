"""`balsa store snapshot`: from a running member to a new cluster that holds the same."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from unittest.mock import Mock

import orjson
import pytest

from balsa_store.backup import etcd_restore, new_members
from balsa_store.cli import snapshot_command
from balsa_store.client.errors import Compacted
from balsa_store.client.watch import Watch
from balsa_store.raft.membership import Membership
from tests.store.members import Cluster, ready, running_cluster
from tests.store.tls_files import TlsFiles

pytestmark = pytest.mark.usefixtures("in_process")


Run = list[str]


def save(cluster: Cluster, target: Path) -> Run:
    tls = cluster.tls
    return [
        *("save", str(target), "--endpoint", cluster.urls[0], "--cacert", str(tls.ca)),
        *("--cert", str(tls.directory / "client.crt"), "--key", str(tls.directory / "client.key")),
    ]


async def test_save_and_restore_into_a_new_cluster(
    tls: TlsFiles, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "snapshot"
    (tmp_path / "old").mkdir()
    async with running_cluster(tmp_path / "old", tls) as old, old.client() as client:
        lease = await client.lease_grant(1000)
        for number in range(30):
            await client.put(b"k%03d" % number, b"v" * 10_000, lease=lease.id if number == 0 else 0)
        await client.delete_range(b"k001")
        await client.compact(10)
        revision = (await client.range(b"k000")).revision
        assert await asyncio.to_thread(snapshot_command.main, save(old, file)) == 0
    assert snapshot_command.main(["status", str(file)]) == 0
    printed = capsys.readouterr().out.splitlines()[-1].split(", ")
    assert (printed[1], printed[3]) == (str(revision), str(file.stat().st_size))

    (tmp_path / "new").mkdir()
    new = Cluster(tmp_path / "new", tls, 3)
    initial = new.initial_cluster
    for member in new.members:
        directory = str(tmp_path / "new" / member.name)
        argv = ["restore", str(file), "--name", member.name, "--data-dir", directory]
        assert (
            snapshot_command.main(
                [*argv, "--initial-cluster", initial, "--initial-cluster-token", "etcd-cluster"]
            )
            == 0
        )
    assert snapshot_command.main([*argv, "--initial-cluster", initial]) == 1  # never over something
    assert "exists already" in capsys.readouterr().err
    try:
        for member in new.members:
            await member.start()
        async with new.client() as client:
            await ready(client)
            found = await client.range(b"k", b"l")
            assert (found.revision, found.count) == (revision, 29)
            assert (await client.range(b"k001", revision=revision - 1)).count == 1  # history too
            assert (await client.lease_time_to_live(lease.id, keys=True)).keys == [b"k000"]
            assert (await client.put(b"more", b"")).revision == revision + 1
    finally:
        for member in new.members:
            await member.kill()


async def test_a_bumped_revision_makes_watchers_read_again(tls: TlsFiles, tmp_path: Path) -> None:
    file = tmp_path / "snapshot"
    (tmp_path / "old").mkdir()
    async with running_cluster(tmp_path / "old", tls) as old, old.client() as client:
        lease = await client.lease_grant(1000)
        await client.put(b"leased", b"v", lease=lease.id)
        saved = (await client.put(b"kept", b"v")).revision
        assert await asyncio.to_thread(snapshot_command.main, save(old, file)) == 0
        remembered = (await client.put(b"lost", b"v")).revision
    (tmp_path / "new").mkdir()
    new = Cluster(tmp_path / "new", tls, 1)
    [member] = new.members
    argv = ["restore", str(file), f"--name={member.name}", "--bump-revision=1000"]
    argv += [f"--data-dir={tmp_path / 'new' / member.name}", f"--initial-cluster={new.initial_cluster}"]
    assert snapshot_command.main(argv) == 1
    assert snapshot_command.main([*argv, "--mark-compacted"]) == 0
    try:
        await member.start()
        async with new.client() as client:
            await ready(client)
            with pytest.raises(Compacted):
                await asyncio.wait_for(_drain(client.watch(b"kept", start_revision=remembered + 1)), 30)
            await client.lease_revoke(lease.id)
            found = await client.range(b"a", b"z")
            assert ([kv.key for kv in found.kvs], found.revision) == ([b"kept"], saved + 1001)
    finally:
        await member.kill()


async def _drain(watch: Watch) -> None:
    async for _ in watch:
        pass


def test_keys_of_a_saved_cluster_get_revisions_above_its_own() -> None:
    store = etcd_restore.of_values({b"a": b"", b"b": b""}, 5000).store
    assert 5000 < store.index.current(b"a").mod_revision < store.index.current(b"b").mod_revision
    assert store.index.current(b"b").mod_revision < store.compact_revision == store.revision


def _damage(data: bytes) -> bytes:
    return data[:600] + bytes((data[600] ^ 1,)) + data[601:]


@pytest.mark.parametrize(
    ("damage", "why"),
    [(_damage, "do not match"), (lambda data: data[:-1], "cannot be"), (lambda data: b"", "cannot be")],
    ids=["a bit", "cut off", "empty"],
)
async def test_a_damaged_file_is_refused(
    tls: TlsFiles, tmp_path: Path, damage: object, why: str, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "snapshot"
    async with running_cluster(tmp_path, tls) as cluster, cluster.client() as client:
        await client.put(b"k", b"v" * 1000)
        assert await asyncio.to_thread(snapshot_command.main, save(cluster, file)) == 0
    file.write_bytes(damage(file.read_bytes()))  # type: ignore[operator]
    for argv in (["status", str(file)], ["restore", str(file), "--data-dir", str(tmp_path / "none")]):
        assert snapshot_command.main(argv) == 1
        assert why in capsys.readouterr().err
    assert not (tmp_path / "none").exists()


async def test_without_credentials(capsys: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    assert snapshot_command.main(["save", str(tmp_path / "f"), "--cacert", "/none"]) == 1
    assert "error: " in capsys.readouterr().err


def test_only_an_earlier_snapshot_is_overwritten(tmp_path: Path, capsys) -> None:
    def saved(revision: int) -> bytes:
        machine = etcd_restore.of_values({}, revision)
        members = {"m": ["https://127.0.0.1:1"]}
        directory = tmp_path / str(revision)
        new_members.write(directory, machine, Membership.initial(members, "token"))
        assert snapshot_command.main(["save", str(file), "--data-dir", str(directory)]) == 0
        return file.read_bytes()

    file = tmp_path / "backup.db"
    previous = tmp_path / "backup.previous.db"
    file.write_text("notes")
    file.chmod(0o600)
    saved(100)
    latest = saved(200)
    assert (previous.read_text(), file.stat().st_mode & 0o777) == ("notes", 0o600)
    capsys.readouterr()
    saved(1)
    second = tmp_path / "backup.previous-2.db"
    assert (previous.read_text(), second.read_bytes()) == ("notes", latest)
    assert f"is now {second}" in capsys.readouterr().out


def test_a_restore_that_fails_leaves_no_directory_that_a_member_would_take(
    tmp_path: Path, monkeypatch
) -> None:
    machine = etcd_restore.of_values({}, 1)
    members = {"m": ["https://127.0.0.1:1"]}
    new_members.write(tmp_path / "old", machine, Membership.initial(members, "token"))
    snapshot_command.main(["save", str(tmp_path / "file"), "--data-dir", str(tmp_path / "old")])
    restore = ["restore", str(tmp_path / "file"), "--data-dir", str(tmp_path / "new")]
    with monkeypatch.context() as patch:
        patch.setattr(new_members.MachineView, "chunks", Mock(side_effect=OSError("no space")))
        assert (snapshot_command.main(restore), (tmp_path / "new").exists()) == (1, False)
    assert snapshot_command.main(restore) == 0
    assert sorted(path.name for path in tmp_path.iterdir()) == ["file", "new", "old"]


@pytest.fixture
async def plain_address(tls: TlsFiles, tmp_path: Path) -> AsyncIterator[str]:
    cluster = Cluster(tmp_path, tls, 1)
    (member,) = cluster.members
    address = f"127.0.0.1:{member.port}"
    member.argv = ["--data-dir", str(member.data_dir), "--listen-client-urls", f"http://{address}"]
    async with cluster.running():
        yield address


def enable_authentication(address: str) -> None:
    for path, body in (
        ("user/add", {"name": "root", "password": "pw"}),
        ("user/add", {"name": "ann", "password": "pw"}),
        ("user/grant", {"user": "root", "role": "root"}),
        ("enable", {}),
    ):
        with closing(HTTPConnection(address)) as connection:
            connection.request("POST", f"/v3/auth/{path}", orjson.dumps(body))
            assert connection.getresponse().status == 200


@pytest.mark.parametrize(("scheme", "flags"), [("http://", []), ("", []), ("http://", ["--user=root:pw"])])
async def test_save_without_tls(plain_address, tmp_path, monkeypatch, scheme, flags) -> None:
    monkeypatch.setenv("ETCDCTL_USER", "unneeded")
    argv = ["save", f"{tmp_path}/file", f"--endpoints={scheme}{plain_address}", *flags]
    assert await asyncio.to_thread(snapshot_command.main, argv) == 0
    assert snapshot_command.main(["verify", f"{tmp_path}/file"]) == 0


@pytest.mark.parametrize(
    ("flags", "variable", "error"),
    [
        ("--user root:pw", "", ""),
        ("--user root --password pw", "", ""),
        ("", "root:pw", ""),
        ("", "", "user name is empty"),
        ("--user root:wrong", "", "authentication failed"),
        ("--user ann:pw", "root:pw", "permission denied"),
        ("--user root", "", "needs a password"),
    ],
)
async def test_save_with_a_password(
    plain_address, tmp_path, monkeypatch, capsys, flags, variable, error
) -> None:
    await asyncio.to_thread(enable_authentication, plain_address)
    monkeypatch.setenv("ETCDCTL_USER", variable)
    argv = ["save", f"{tmp_path}/file", f"--endpoints=http://{plain_address}", *flags.split()]
    assert await asyncio.to_thread(snapshot_command.main, argv) == (1 if error else 0)
    assert error in capsys.readouterr().err
    assert (tmp_path / "file").exists() == (not error)


async def test_save_fails_for_a_tls_member_whose_endpoint_says_http(tls, tmp_path, capsys) -> None:
    async with running_cluster(tmp_path, tls) as cluster:
        argv = [word.replace("https://", "http://") for word in save(cluster, tmp_path / "file")]
        assert await asyncio.to_thread(snapshot_command.main, argv) == 1
    assert capsys.readouterr().err.startswith("error: http://127.0.0.1:")
    assert not (tmp_path / "file").exists()


async def test_save_without_tls_ignores_the_certificates_of_another_store(
    plain_address, tls, tmp_path, monkeypatch, capsys
) -> None:
    monkeypatch.setenv("ETCDCTL_CACERT", str(tls.ca))
    argv = ["save", f"{tmp_path}/file", f"--endpoints=http://{plain_address}"]
    assert await asyncio.to_thread(snapshot_command.main, argv) == 0
    assert not capsys.readouterr().err


@pytest.mark.parametrize(("scheme", "has_ca"), [("http", False), ("https", True)])
def test_save_does_not_repeat_another_reset_connection(
    tls, tmp_path, monkeypatch, capsys, scheme, has_ca
) -> None:
    monkeypatch.delenv("ETCDCTL_CACERT", raising=False)
    monkeypatch.setattr(HTTPConnection, "request", Mock(side_effect=ConnectionResetError("reset")))
    argv = ["save", f"{tmp_path}/file", f"--endpoints={scheme}://127.0.0.1:1"]
    assert snapshot_command.main([*argv, f"--cacert={tls.ca}"] if has_ca else argv) == 1
    assert capsys.readouterr().err == f"error: {scheme}://127.0.0.1:1: reset\n"


def test_the_flags_are_read_as_by_the_other_store_commands() -> None:
    words = ["save", "--insecure-transport=false", "--password", "-x", "file", "--up-to-damage=true"]
    args = snapshot_command._parser().parse_args(words)
    assert (args.file, args.password) == (Path("file"), "-x")
    assert args.up_to_damage
    assert not args.insecure_transport
