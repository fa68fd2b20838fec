"""Recognizes etcd's own data directory, whose folders have the same names as a member's.

A member cannot read etcd's files. It would start empty and with authentication off, and write among them.
"""

import shlex
from pathlib import Path

from balsa_base.program import manual, paths
from balsa_base.program.suggestion import Balsa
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
    if paths.exists(data_dir):
        return
    try:
        if not _has_data_of_etcd(of_etcd):
            return
        refusal = _refusal(of_etcd)
    except OSError as error:  # etcd closes its directory to other users.
        refusal = (
            f"{of_etcd} may be a data directory of etcd, but Balsa cannot look into it ({error.strerror}); "
            f"nothing was changed. To import its data, see {manual.page('guides/using-the-store.md')}"
        )
    raise WrongMember(f"{refusal}. To start an empty store instead, give a --data-dir")


def _has_data_of_etcd(data_dir: Path) -> bool:
    wal = data_dir / "member/wal"
    # The name of etcd's WAL file has two numbers, and a member's has one.
    has_wal = paths.is_dir(wal) and any(file.match("*-*.wal") for file in wal.iterdir())
    return has_wal or paths.is_file(data_dir / "member/snap/db")


def _refusal(data_dir: Path) -> str:
    new = shlex.quote(f"{data_dir.absolute()}.balsa")
    return (
        f"{data_dir} is a data directory of etcd, which Balsa cannot read; nothing was changed. To import "
        "the data, start etcd on that directory and run `etcdctl --endpoints ETCD-URL snapshot save "
        f"etcd.db`. Then stop etcd, run `{Balsa(f'store snapshot restore etcd.db --data-dir {new}')}` with "
        "this member's --name and --initial-cluster, and start the member with that --data-dir"
    )
