"""`balsa store` with what people start etcd with."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from balsa_base.program.process import FatalError, Lifecycle
from balsa_store.backup import recovery
from balsa_store.client import StoreClient
from balsa_store.member import config_file, flags, main, new_cluster
from balsa_store.raft.errors import StorageError
from tests.store.members import Cluster, client_context_of, running_cluster
from tests.support.ports import free_port
from tests.support.tables import outcome

in_process = pytest.mark.usefixtures("in_process")
FILE = """
name: m1
wal-dir:
max-wals: 5
enable-pprof: false
initial-cluster:
log-format: console
force-new-cluster: no
watch-progress-notify-interval: 5000000000
client-transport-security: {cert-file: c, client-cert-auth: false, auto-tls: false}
peer-transport-security: {key-file: k, allowed-cn: []}
"""


def checked(words: str):
    flags.check(args := flags.parser().parse(words.split()))
    return args


def test_clients_need_tls_once_a_certificate_is_given() -> None:
    assert checked("").listen_client_urls == "http://127.0.0.1:2379"
    with_files = checked("--cert-file=c --key-file=k --trusted-ca-file=t")
    assert with_files.listen_client_urls == "https://127.0.0.1:2379"


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        ("--initial-cluster=default=http://localhost:1,b=http://192.0.2.1:1", "--peer-cert-file is needed"),
        ("--initial-cluster=default=http://localhost:1,b=https://localhost:2", "--peer-cert-file is needed"),
        (
            "--initial-cluster=default=http://[::1]:1,b=http://[::1]:2 --listen-peer-urls=http://0.0.0.0:1",
            "--peer-cert-file is needed",
        ),
        ("--listen-metrics-urls=https://127.0.0.1:1", "--cert-file is needed"),
        ("--listen-metrics-urls=2381", "--listen-metrics-urls: '2381' is not"),
    ],
)
def test_what_needs_certificates(words: str, expected: str) -> None:
    assert outcome(FatalError, checked, words).startswith(expected)


def test_the_file_replaces_all_flags(tmp_path: Path, capsys) -> None:
    (path := tmp_path / "etcd.yml").write_text(FILE)
    args = flags.parser().parse(config_file.expanded(["--data-dir=d", "--config-file", str(path)]))
    expected = {
        "name": "m1",
        "data_dir": None,
        "log_format": "text",
        "force_new_cluster": False,
        "watch_progress_notify_interval": 5,
        "cert_file": "c",
        "client_cert_auth": False,
        "peer_key_file": "k",
    }
    assert {name: getattr(args, name) for name in expected} == expected
    assert capsys.readouterr().err.splitlines() == [
        "warning: beside --config-file, these are ignored: --data-dir",
        f"warning: {path}: these have no effect: max-wals",
    ]


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("wal-dir: /fast", "wal-dir is refused"),
        ("peer-transport-security: {allowed-cn: [a]}", "peer-allowed-cn is refused"),
        ("client-transport-security: {auto-tls: true}", "auto-tls is refused"),
        ("client-transport-security: {crl-file: revoked}", "crl-file is refused"),
        ("host-whitelist: a.example", "host-whitelist is refused"),
        ("auth-token: jwt,priv-key=k", "auth-token is refused"),
        ("enable-grpc-gateway: false", "enable-grpc-gateway is refused"),
        ("bcrypt-cost: 14", "bcrypt-cost is refused"),
        ("config-file: other", "cannot be set in this file"),
        ("listen-client-urls: [a, b]", "takes one value"),
        ("peer-transport-security: yes", "expected a mapping"),
        ("name: [", "etcd.yml: "),
    ],
)
def test_a_file_that_is_refused(tmp_path: Path, capsys, text: str, complaint: str) -> None:
    (path := tmp_path / "etcd.yml").write_text(text)
    with pytest.raises(SystemExit):
        config_file.expanded([f"--config-file={path}"])
    assert complaint in capsys.readouterr().err


async def status_of(port: int, line: str, tls=None) -> int:
    reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=tls)
    writer.write(f"{line} HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n\r\n".encode())
    status = int((await reader.readline()).split()[1])
    writer.transport.abort()
    return status


@in_process
async def test_the_listeners_for_metrics_serve_no_data(tmp_path, tls) -> None:
    plain, secure = free_port(), free_port()
    flag = f"--listen-metrics-urls=http://127.0.0.1:{plain},https://127.0.0.1:{secure}"
    expected = {"GET /metrics": 200, "GET /health": 200, "POST /metrics": 405, "POST /v3/kv/range": 404}
    async with running_cluster(tmp_path, tls, 1, [flag]):
        assert {line: await status_of(plain, line) for line in expected} == expected
        assert await status_of(secure, "GET /readyz", client_context_of(tls)) == 200


@in_process
async def test_members_on_loopback_need_no_certificates(tmp_path, tls, monkeypatch) -> None:
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path / "user"))
    cluster = Cluster(tmp_path, tls, 2)
    for member in cluster.members:
        member.argv = [
            each.replace("https:", "http:") for each in member.argv[: member.argv.index("--cert-file")]
        ]
    async with cluster.running(), StoreClient([cluster.urls[1].replace("https:", "http:")]) as client:
        assert (await client.put(b"k", b"v")).revision == 2
    assert (tmp_path / "user/balsa/peer-tls/ca.key").stat().st_mode & 0o077 == 0


@in_process
async def test_the_last_member_is_forced_into_a_new_cluster(tmp_path, tls) -> None:
    async with running_cluster(tmp_path, tls, 3) as cluster:
        last, (returning, _) = await cluster.leader(), await cluster.followers()
        async with cluster.client() as client:
            await client.put(b"k", b"before")
            previous = (await client.status()).cluster_id
        with pytest.raises(FatalError, match="another process uses"):
            new_cluster.prepare(last.data_dir, last.name, True)
        for member in (*await cluster.followers(), last):
            await member.kill()
        with pytest.raises(FatalError, match="belongs to member"):
            new_cluster.prepare(last.data_dir, "another", True)
        last.flags = ["--force-new-cluster"]
        await returning.start()
        for found, written in ((b"before", b"after"), (b"after", b"again")):
            await last.start()
            async with cluster.client(last.url) as client:
                assert (await client.range(b"k")).kvs[0].value == found
                await client.put(b"k", written)
                assert [each.name for each in await client.members()] == [last.name]
                assert (await client.status()).cluster_id != previous
            await last.kill()
    assert sorted(each.name for each in last.data_dir.iterdir()) == ["lock", "member", "member.former-1"]


@pytest.mark.parametrize(
    ("left", "expected"), [(["new-cluster"], "new-cluster"), (["new-cluster", "member"], "member")]
)
def test_a_start_after_a_crash_has_the_previous_cluster_or_the_new(tmp_path, left, expected) -> None:
    for name in left:
        (tmp_path / name / f"of-{name}").mkdir(parents=True)
    new_cluster.prepare(tmp_path, "m1", False)
    assert [str(each.relative_to(tmp_path)) for each in tmp_path.glob("*/*")] == [f"member/of-{expected}"]


def test_a_number_in_the_file_may_have_an_exponent(tmp_path) -> None:
    (path := tmp_path / "etcd.yaml").write_text("quota-backend-bytes: 8.589934592e+09\nname: 1e3\n")
    args = flags.parser().parse(config_file.expanded(["--config-file", str(path)]))
    assert (args.quota_backend_bytes, args.name) == (8589934592, "1e3")


def test_a_file_may_ask_for_what_the_store_does_anyway(tmp_path, capsys) -> None:
    text = "{cors: '', proxy: 'off', auth-token: simple, tls-min-version: TLS1.2, enable-grpc-gateway: true}"
    (path := tmp_path / "etcd.yaml").write_text(text)
    assert config_file.expanded([f"--config-file={path}"]) == [f"--config-file={path}"]
    assert capsys.readouterr().err == ""


ETCD_FILES = ["member/snap/db", "member/wal/0000000000000000-0000000000000000.wal"]


def touch(path: Path) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.touch()


@pytest.mark.parametrize("file", ETCD_FILES)
@pytest.mark.parametrize(
    "words", ["", "--data-dir=m1.etcd", "--data-dir=m1.etcd --rejoin --force-new-cluster"]
)
async def test_a_member_refuses_the_data_of_etcd_and_changes_nothing(
    tmp_path, monkeypatch, file, words
) -> None:
    monkeypatch.chdir(tmp_path)
    touch(tmp_path / "m1.etcd" / file)
    before = sorted(tmp_path.rglob("*"))
    with pytest.raises(FatalError, match=r"m1\.etcd is a data directory of etcd.*snapshot restore"):
        await main.serve(flags.parser().parse(["--name=m1", *words.split()]), Lifecycle())
    with pytest.raises(StorageError, match="data directory of etcd"):
        recovery.read(tmp_path / "m1.etcd")
    assert sorted(tmp_path.rglob("*")) == before


@in_process
async def test_a_member_that_has_its_own_log_among_the_files_of_etcd_still_starts(tmp_path, tls) -> None:
    async with running_cluster(tmp_path, tls, 1) as cluster, cluster.client() as client:
        (member,) = cluster.members
        await client.put(b"k", b"v")
        await member.terminate()
        for file in ETCD_FILES:
            touch(member.data_dir / file)
        await member.start()
        assert (await client.range(b"k")).kvs[0].value == b"v"
