"""A leader compacts by itself, by age or by the number of revisions; and `balsa store certs`."""

import datetime
from contextlib import suppress
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from cryptography import x509

from balsa_store.cli import certs_command
from balsa_store.errors import TimedOut
from balsa_store.member import housekeeping
from balsa_store.member.settings import Retention
from balsa_store.raft.interface import Role


class Over(Exception): ...


@pytest.mark.parametrize(
    ("retention", "role", "until_s", "expected"),
    [
        (Retention(period_s=100), Role.LEADER, 125, [(100, 1000), (110, 1010), (120, 1020)]),
        (Retention(period_s=7200), Role.LEADER, 7600, [(7200, 1000), (7560, 1360)]),
        (Retention(revisions=1600), Role.LEADER, 1200, [(900, 300), (1200, 600)]),
        (Retention(period_s=100), Role.FOLLOWER, 125, []),
    ],
)
async def test_when_and_how_far_it_compacts(
    monkeypatch, retention, role, until_s: int, expected: list
) -> None:
    """The store begins at revision 1000, and gets one more each second."""
    store = SimpleNamespace(revision=1000, compact_revision=0)
    done = []

    async def sleep(seconds: float) -> None:
        store.revision += int(seconds)
        if store.revision - 1000 > until_s:
            raise Over

    async def compact(request) -> None:
        done.append((store.revision - 1000, request.revision))

    monkeypatch.setattr(housekeeping, "asyncio", SimpleNamespace(sleep=sleep))
    engine = SimpleNamespace(status=lambda: SimpleNamespace(role=role))
    service = SimpleNamespace(machine=SimpleNamespace(store=store), engine=engine, compact=compact)
    with pytest.raises(Over):
        await housekeeping.auto_compact(service, retention, lambda: store.revision)
    assert done == expected


@pytest.mark.parametrize(
    ("is_large", "role", "attempts"),
    [(True, Role.LEADER, 2), (False, Role.LEADER, 0), (True, Role.FOLLOWER, 0)],
)
async def test_the_leader_of_a_large_store_switches_to_columns(monkeypatch, is_large, role, attempts) -> None:
    """The first attempt times out."""
    enable = AsyncMock(side_effect=[TimedOut, True])
    monkeypatch.setattr(housekeeping.capabilities, "enable", enable)
    monkeypatch.setattr(housekeeping, "tick", AsyncMock(side_effect=[None, None, Over]))
    machine = SimpleNamespace(store=SimpleNamespace(is_large=is_large), has=lambda _: enable.await_count == 2)
    engine = SimpleNamespace(status=lambda: SimpleNamespace(role=role))
    with suppress(Over):
        await housekeeping.switch_to_columns(SimpleNamespace(machine=machine, engine=engine))
    assert enable.await_count == attempts


def test_certificates_are_renewed_under_the_same_ca(tmp_path, capsys) -> None:
    folder = tmp_path / "a" / "certs"
    issuers = set()
    for words, days in (([], 365), (["--days=1"], 1)):
        assert certs_command.main(["m1=192.0.2.11", "m2=host", f"--dir={folder}", *words]) == 0
        issuers |= {path.read_bytes() for path in folder.rglob("ca.crt")}
        certificate = x509.load_pem_x509_certificate((folder / "m2/tls.crt").read_bytes())
        assert (
            round(
                (certificate.not_valid_after_utc - certificate.not_valid_before_utc) / datetime.timedelta(1)
            )
            == days
        )
    names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert (len(issuers), names.get_values_for_type(x509.DNSName)) == (1, ["host"])
    assert {path.stat().st_mode & 0o777 for path in (folder, folder / "m1", folder / "client")} == {0o700}
    lines = capsys.readouterr().out.splitlines()
    assert lines[0] == f"# copy {folder}/m1 to 192.0.2.11, and run in that directory:"
    assert (
        "--name=m1 --data-dir=data --initial-cluster=m1=https://192.0.2.11:2380,m2=https://host:2380"
        in lines[1]
    )
    assert (
        f"--etcd-servers=https://192.0.2.11:2379,https://host:2379 --etcd-cafile={folder}/client/ca.crt"
        in lines[5]
    )


@pytest.mark.parametrize(
    "words", ["a=h b=h", "a=h a=i", "client=h", "root=h", "a", "a=h --days=0", "a=h --days=3651"]
)
def test_members_that_get_no_certificates(tmp_path, words: str) -> None:
    with pytest.raises(SystemExit):
        certs_command.main([*words.split(), f"--dir={tmp_path}"])
    assert not list(tmp_path.iterdir())
