"""Whom a member trusts that was given no peer certificates."""

import argparse
from pathlib import Path

import pytest

from balsa_base.program import user_directories
from balsa_store.member import flags, lone_member


@pytest.fixture
def authority_of(tmp_path, monkeypatch):
    monkeypatch.setattr(user_directories, "data", lambda: tmp_path / "user")

    def start(name, has_plain_peers):
        monkeypatch.setattr(flags, "has_plain_peers", lambda _: has_plain_peers)
        args = argparse.Namespace(name=name, data_dir=str(tmp_path / name))
        lone_member.make_certificates(args)
        return Path(args.peer_trusted_ca_file).read_bytes()

    return start


def test_a_lone_member_trusts_an_authority_that_nobody_else_has(authority_of):
    shared = authority_of("a", has_plain_peers=True)
    assert len({shared, *(authority_of(name, has_plain_peers=False) for name in "bc")}) == 3


@pytest.mark.parametrize("lost", ["ca.crt", "ca.key"])
def test_the_local_members_of_a_user_share_an_authority_while_it_is_whole(authority_of, tmp_path, lost):
    shared = authority_of("a", has_plain_peers=True)
    assert authority_of("b", has_plain_peers=True) == shared
    (tmp_path / "user" / lone_member.DIRECTORY / lost).unlink()
    assert authority_of("c", has_plain_peers=True) != shared
