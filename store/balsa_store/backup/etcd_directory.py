"""Recognizes etcd's own data directory, whose folders have the same names as a member's.

A member cannot read etcd's files. It would start empty and with authentication off, and write among them.
"""

from __future__ import annotations

import os
import shlex
from pathlib import Path

from balsa_store.raft.errors import WrongMember
from balsa_store.raft.storage.directory import has_log
from balsa_store.raft.storage.disk import OsDisk


def check(data_dir: Path) -> None:
    """Raise WrongMember if the directory has etcd's data and no log of a member. Raises OSError."""
    if _has_data_of_etcd(data_dir) and not has_log(data_dir, OsDisk()):
        raise WrongMember(_refusal(data_dir))


def check_default(name: str, data_dir: Path) -> None:
    """Raise WrongMember if a member without `--data-dir` would start empty where etcd would find its data."""
    of_etcd = Path(f"{name}.etcd")
    if _has_data_of_etcd(of_etcd) and not data_dir.exists():
        raise WrongMember(f"{_refusal(of_etcd)}. To start an empty store instead, give a --data-dir")


def _has_data_of_etcd(data_dir: Path) -> bool:
    member = data_dir / "member"
    # The name of etcd's WAL file has two numbers, and a member's has one.
    return os.path.isfile(member / "snap" / "db") or any(member.glob("wal/*-*.wal"))  # noqa: PTH113 - it never raises


def _refusal(data_dir: Path) -> str:
    new = shlex.quote(f"{data_dir.absolute()}.balsa")
    return (
        f"{data_dir} is a data directory of etcd, which Balsa cannot read; nothing was changed. To import the "
        "data, start etcd on that directory and run `etcdctl --endpoints ETCD-URL snapshot save etcd.db`. Then "
        f"stop etcd, run `balsa store snapshot restore etcd.db --data-dir {new}` with this member's --name and "
        "--initial-cluster, and start the member with that --data-dir"
    )
