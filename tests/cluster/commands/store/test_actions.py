"""`balsa store put` and its siblings, on a whole member in virtual time. tests/e2e compares them with etcdctl."""

import asyncio
import json
import shlex
from types import SimpleNamespace

import pytest

from cluster.commands import parser, suggestions
from cluster.commands.store import leases
from cluster.commands.store.guard import Guard
from cluster.errors import ClusterError
from tests.store.members import running_cluster
from tests.waiting import eventually


def parse(line):
    return parser._parse(suggestions.with_store_action_first(["store", *shlex.split(line)]))


@pytest.fixture
async def shell(in_process, tmp_path, tls, capsysbinary):
    """Yield `run`, which types a line and returns its output; `begin` lets one run on."""

    def begin(line):
        args = parse(line)
        return asyncio.create_task(args.act(client, args, Guard("" if args.force else "/registry")))

    async def run(line):
        await begin(line)
        return capsysbinary.readouterr().out

    async def printed():
        return await eventually(lambda: capsysbinary.readouterr().out)

    async with running_cluster(tmp_path, tls) as cluster, cluster.client() as client:
        yield SimpleNamespace(run=run, begin=begin, printed=printed)


async def test_keys_keep_their_bytes_and_are_watched(shell):
    assert await shell.run("put --prev-kv a\udcff --lease 0 -- -\udcfe") == b"OK\n"
    assert await shell.run("--hex get --prefix a") == b"\\x61\\xff\n\\x2d\\xfe\n"
    assert json.loads(await shell.run("get '' --from-key -w json"))["kvs"][0]["value"] == "Lf4="
    assert await shell.run("del a --prev-kv b") == b"1\na\xff\n-\xfe\n"
    watching = shell.begin("watch --prefix a --rev 1")
    assert await shell.printed() == b"PUT\na\xff\n-\xfe\nDELETE\na\xff\n\n"
    watching.cancel()


@pytest.mark.parametrize(
    ("key", "end", "is_refused"),
    [
        (b"/registry/pods/a", b"", True),
        (b"/registry/", b"", True),
        (b"/", b"0", True),
        (b"\0", b"\0", True),
        (b"c", b"\0", True),
        (b"balsa_format", b"", True),
        (b"/registry.balsa_format", b"", True),
        (b"/registry", b"", False),
        (b"/registry0", b"a", False),
        (b"/", b"/registry.balsa_", False),
        (b"compact_rev_keys", b"\0", False),
    ],
)
def test_what_needs_force(key, end, is_refused):
    Guard("").check(key, end)
    if is_refused:
        with pytest.raises(ClusterError, match="--force"):
            Guard("/registry").check(key, end)
    else:
        Guard("/registry").check(key, end)


async def test_no_command_changes_the_keys_of_kubernetes_without_force(shell):
    lease = (await shell.run("lease grant 60")).split()[1].decode()
    await shell.run(f"put /registry/a 1 --force --lease {lease}")
    for line in ("put /registry/a 2", "del --prefix ''", f"lease revoke {lease}", "lock /registry"):
        with pytest.raises(ClusterError, match="--force"):
            await shell.run(line)
    assert await shell.run("get --prefix /") == b"/registry/a\n1\n"


async def test_a_lease_is_renewed_until_it_is_revoked(shell):
    lease = (await shell.run("lease grant 3")).split()[1].decode()
    renewing = shell.begin(f"lease keep-alive {lease}")
    await asyncio.sleep(6.5)
    assert (await shell.run("lease list")).decode().endswith(f"with TTL(3)\nfound 1 leases\n{lease}\n")
    await shell.run(f"lease revoke {lease}")
    await renewing
    expected = f"lease {lease} expired or revoked.\nlease {lease} already expired\n"
    assert (await shell.run(f"lease timetolive {lease}")).decode() == expected


async def test_a_command_runs_only_while_it_holds_the_lock(shell, monkeypatch):
    async def execute(_, ETCD_LOCK_KEY, **__):
        running.append(ETCD_LOCK_KEY)
        try:
            await asyncio.Future()
        finally:
            running.clear()

    running = []
    monkeypatch.setattr(leases, "_execute", execute)
    first = shell.begin("lock a")
    await shell.printed()
    second = shell.begin("lock a work")
    await asyncio.sleep(15)
    assert running == []
    first.cancel()
    assert await first == 0
    await shell.run(f"del {(await eventually(lambda: running))[0]}")
    with pytest.raises(ClusterError, match="the lock is lost"):
        await second
    assert (running, await shell.run("lease list")) == ([], b"found 0 leases\n")


@pytest.mark.parametrize(
    "line",
    ["get a b --prefix", "get a --rev -1", "lease revoke 8000000000000000", "put a 1 2", "del a --prefx"],
)
def test_wrong_usage(line, capsys):
    with pytest.raises(SystemExit, match="2"):
        parse(line)
    assert "error:" in capsys.readouterr().err
