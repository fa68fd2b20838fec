"""The flags of `balsa store`: etcd's defaults, and what is refused before anything is written."""

from __future__ import annotations

import logging
import socket

import pytest

from balsa_base.program import logs
from balsa_base.program.process import FatalError
from balsa_store.member import etcd_flags, flags
from tests.store.members import Cluster
from tests.support.tables import outcome

CLIENTS = "--cert-file=c --key-file=k --trusted-ca-file=t"


def parse(words: str):
    return flags.parser().parse(words.split())


def test_defaults_are_etcds() -> None:
    expected = {
        "heartbeat_interval": 100,
        "election_timeout": 1000,
        "snapshot_count": 10_000,
        "quota_backend_bytes": 2_147_483_648,
        "max_request_bytes": 1_572_864,
        "max_txn_ops": 128,
        "grpc_keepalive_min_time": 5,
        "watch_progress_notify_interval": 600,
    }
    assert {name: getattr(parse(""), name) for name in expected} == expected


@pytest.mark.parametrize(
    ("mode", "text", "expected"),
    [
        ("periodic", "0", flags.Retention()),
        ("periodic", "2", flags.Retention(period_s=7200)),
        ("periodic", "30m", flags.Retention(period_s=1800)),
        ("revision", "0", flags.Retention()),
        ("revision", "50", flags.Retention(revisions=50)),
        ("revision", "5m", "--auto-compaction-retention: invalid literal for int() with base 10: '5m'"),
    ],
)
def test_retention(mode: str, text: str, expected: object) -> None:
    args = parse(f"--auto-compaction-mode={mode} --auto-compaction-retention={text}")
    assert outcome(FatalError, flags.retention, args) == expected


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        ("--listen-peer-urls=l", {"default": ["l"]}),
        ("--listen-peer-urls=l --initial-advertise-peer-urls=a,b", {"default": ["a", "b"]}),
        ("--initial-cluster=default=a,other=b,default=c", {"default": ["a", "c"], "other": ["b"]}),
        *(
            (f"--initial-cluster={each}", f"--initial-cluster: {each!r} is not NAME=URL")
            for each in ("a", "=a", "a=")
        ),
    ],
)
def test_the_first_members(words: str, expected: object) -> None:
    assert outcome(FatalError, flags.initial_cluster, parse(words)) == expected


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        (CLIENTS, None),
        ("--listen-client-urls=http://[::1]:1", None),
        ("--cert-file=c", "--key-file is needed: clients connect by TLS"),
        ("--listen-client-urls=http://[::1]:1 --listen-client-fd=3", "--cert-file is needed"),
        (f"{CLIENTS} --peer-key-file=k", "--peer-cert-file is needed: other members connect"),
        (f"{CLIENTS} --initial-cluster=default=a,other=b", "--peer-cert-file is needed"),
        (f"{CLIENTS} --initial-cluster-state=existing --join-endpoints=a", "--peer-cert-file is needed"),
        (f"{CLIENTS} --client-cert-auth=false --peer-client-cert-auth=false", None),
        ("--cert-file=c --key-file=k", None),
        ("--listen-client-urls=http://0.0.0.0:1", None),
        ("--cert-file=c --key-file=k --client-cert-auth", "--client-cert-auth needs --trusted-ca-file"),
        ("--cert-file=c --key-file=k --guest-ca-file=g", "--guest-ca-file needs --trusted-ca-file"),
        ("--cert-file=c --key-file=k --record-requests", "--record-requests needs --trusted-ca-file"),
        (f"{CLIENTS} --auto-compaction-retention=soon", "--auto-compaction-retention: "),
        (
            "--listen-client-urls=https://a:port",
            "--listen-client-urls: 'https://a:port' is not https://HOST:PORT",
        ),
    ],
)
def test_what_the_types_of_flags_cannot_say(words: str, expected: str | None) -> None:
    found = outcome(FatalError, flags.check, parse(words))
    assert found is None if expected is None else found.startswith(expected)


@pytest.mark.usefixtures("in_process")
async def test_a_start_that_fails_leaves_the_port_free(tmp_path, tls) -> None:
    (member,) = Cluster(tmp_path, tls, 1).members
    member.data_dir.write_text("")
    await member.start()
    assert (await member.ended())[0] == 1
    with socket.socket() as other:
        other.bind(("127.0.0.1", member.port))
        other.listen()
        await member.start()
        status, why = await member.ended()
    assert (status, why.startswith(f"cannot listen on 127.0.0.1:{member.port}: ")) == (1, True)


def test_etcds_variables_are_flags_that_the_command_line_overrides() -> None:
    variables = {
        "ETCD_DATA_DIR": "/d",
        "ETCD_NAME": "a",
        "ETCD_VERSION": "3.6",
        "ETCD_HELP": "1",
        "ETCD_KEY_FILE": "",
    }
    more = {"ETCD_LOG_LEVEL": "debug", "ETCD_LOGGER": "zap", "ETCD_AUTH_TOKEN_TTL": "9"}
    args = flags.parser().parse([*flags.of_environment(variables | more), "--name=b"])
    assert (str(args.data_dir), args.name, args.v, args.auth_token_ttl) == ("/d", "b", 4, 9)
    assert parse("--log-level=info").v == parse("").v


@pytest.mark.parametrize(
    ("name", "level"), [("warn", logging.WARNING), ("error", logging.ERROR), ("fatal", logging.ERROR)]
)
def test_a_log_level_hides_less_severe_messages(name, level, monkeypatch, caplog):
    root = logging.getLogger()
    monkeypatch.setattr(root, "handlers", [])
    with caplog.at_level(logging.INFO):  # This restores the level afterwards.
        logs.setup(parse(f"--log-level={name}").v, "text")
        assert root.level == level


def test_only_flags_that_override_a_variable_are_reported():
    variable_flags = flags.of_environment({"ETCD_DATA_DIR": "/d", "ETCD_NAME": "a", "ETCD_METRICS": "basic"})
    argv = ["--name", "b", "--metrics=basic", "--snapshot-count=5"]
    assert flags.overridden(variable_flags, argv) == ["--name", "--metrics"]


@pytest.mark.parametrize(
    "setting",
    [
        "ETCD_CLIENT_CRL_FILE=revoked",
        "ETCD_CLIENT_CERT_ALLOWED_HOSTNAME=a",
        "ETCD_PEER_CERT_ALLOWED_CN=a",
        "ETCD_HOST_WHITELIST=a",
        "ETCD_AUTO_TLS=true",
        "ETCD_ENABLE_GRPC_GATEWAY=false",
        "ETCD_WAL_DIR=/fast",
        "ETCD_DISCOVERY_SRV=example",
    ],
)
def test_a_variable_that_cannot_be_honoured_is_refused(setting):
    variable, value = setting.split("=")
    with pytest.raises(FatalError, match=f"{variable} is refused"):
        flags.unknown_variables({variable: value})


@pytest.mark.parametrize(
    ("line", "words", "without_effect"),
    [
        ("--enable-pprof --name a --max-wals 5", "--name a", "--enable-pprof --max-wals"),
        ("-name=a -log-outputs stderr -v 4", "--name=a --v 4", "--log-outputs"),
        ("--auth-token simple --enable-grpc-gateway", "", "--auth-token --enable-grpc-gateway"),
        ("--quota-backend-bytes -1 --unknown x -h", "--quota-backend-bytes -1 --unknown x -h", ""),
    ],
)
def test_a_command_line_of_etcd(line, words, without_effect):
    assert etcd_flags.sift(line.split(), flags.parser().flag_names()) == (
        words.split(),
        without_effect.split(),
    )


@pytest.mark.parametrize(
    "line", ["--enable-grpc-gateway=false", "-auth-token jwt", "--auto-tls", "--wal-dir /w"]
)
def test_a_flag_that_cannot_be_honoured_is_refused(line):
    with pytest.raises(ValueError, match="is refused"):
        etcd_flags.sift(line.split(), flags.parser().flag_names())


def test_only_variables_without_effect_are_reported():
    of_services = [
        "ETCD_PORT",
        "ETCD_SERVICE_HOST",
        "ETCD_SERVICE_PORT_PEER",
        "ETCD_DISCOVERY_PORT_2379_TCP_ADDR",
    ]
    quiet = {"ETCD_NAME": "a", "ETCD_CORS": "*", "ETCD_WAL_DIR": "", "ETCDCTL_API": "3", "CORS": "a"}
    reported = {"ETCD_MAX_WALS": "5", "ETCD_ROOT_PASSWORD": "p", "ETCD_VERSION": "3.6"}
    assert flags.unknown_variables(dict.fromkeys(of_services, "1") | quiet | reported) == list(reported)
