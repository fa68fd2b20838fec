"""`balsa env`: the environment variables by which kubectl, etcdctl and Balsa's own store commands find
a cluster."""

from __future__ import annotations

import os
import shlex
from argparse import ArgumentParser, Namespace
from contextlib import suppress
from pathlib import Path

from cluster.cluster_spec import ClusterSpec
from cluster.commands import selection
from cluster.errors import ClusterError
from cluster.home import NAME_VARIABLE, Home
from cluster.role import Role
from cluster.state import spec_file
from cluster.store_access import StoreAccess

STORE_COMMANDS = ("status", "snapshot")
OF_SOME_STORES = ("ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY", "ETCDCTL_USER")


def arguments(parser: ArgumentParser) -> None:
    parser.add_argument(
        "--kind",
        action="store_true",
        help="print a PATH setting instead, which makes `kind` run `balsa kind`; works without a cluster",
    )


def variables(home: Home, spec: ClusterSpec) -> dict[str, str]:
    """Return the environment variables that point kubectl and etcdctl at this cluster."""
    return {
        **({NAME_VARIABLE: home.name} if home.name else {}),
        **({} if spec.is_store_only else {"KUBECONFIG": str(home.kubeconfig)}),
        "ETCDCTL_API": "3",
        **StoreAccess.of(home, spec).variables(),
    }


def lead_to_own_store(words: list[str]) -> None:
    """Set the ETCDCTL_* variables so that `balsa store status` and `balsa store snapshot` address the current
    cluster's store, unless flags or variables name another. This takes `--name` out of `words`. Raises
    ClusterError."""
    named = any(word.startswith(("--endpoints", "--cacert", "--cert", "--key")) for word in words)
    if words[:1] != ["store"] or words[1:2] not in ([each] for each in STORE_COMMANDS) or named:
        return
    for position in range(2, len(words)):
        if words[1:3] != ["snapshot", "restore"]:  # there, --name names a member, not a cluster
            words[:] = selection.take(words, position)
    if words[1:3] == ["snapshot", "restore"]:
        words[3:3] = _member_flags(words)
    if selection.typed_name:
        os.environ.update(variables(*spec_file.existing()))
    if os.environ.keys() & {"ETCDCTL_ENDPOINTS", "ETCDCTL_CACERT"}:
        return
    try:
        os.environ.update(variables(*spec_file.existing()))
    except ClusterError:
        return  # the command itself reports what it lacks


def _member_flags(words: list[str]) -> list[str]:
    """Return the flags that make a restored directory a member of its cluster, if `--data-dir` names that of one.
    Flags that the user has typed come later, and win."""
    parser = ArgumentParser(add_help=False)
    parser.add_argument("--data-dir", nargs="?", type=Path)
    if (directory := parser.parse_known_args(words)[0].data_dir) is None:
        return []
    home = Home(directory.absolute().parent.parent)
    if directory.absolute().parent != home.stores or home.role() is not Role.STANDALONE:
        return []
    from cluster.components import store

    spec = spec_file.load(home)
    return store.restore_flags(spec, directory.name) if spec and directory.name in spec.store_names() else []


def run(_: Namespace) -> int:
    if getattr(_, "kind", False):  # the parameter keeps this name, since it was released
        _print_for_kind()
        return 0
    home, spec = spec_file.existing(for_clients=True)
    wanted = selection.variables(home) | variables(home, spec)
    if not spec.etcd_servers:
        _convert_key(Path(wanted["ETCDCTL_KEY"]))
    if stale := [each for each in OF_SOME_STORES if each in os.environ and each not in wanted]:
        print("unset", *stale)
    for name, value in wanted.items():
        print(f"export {name}={shlex.quote(value)}")
    return 0


def _convert_key(key: Path) -> None:
    """Give the client key of an earlier release's cluster the form that all of etcd's clients read."""
    with suppress(OSError):
        if b"BEGIN PRIVATE KEY" not in key.read_bytes():
            from cluster.state import pki  # this is slow to import

            pki.convert_key(key)


def _print_for_kind() -> None:
    """Print shell commands that put Balsa's replacement for `kind` on the PATH, and that unset the variables
    that would tie the shell to another Balsa cluster."""
    from cluster.kind import program
    from cluster.state import kubeconfigs

    print(f'export PATH={shlex.quote(str(program.directory()))}:"$PATH"')
    if kubeconfigs.is_of_a_cluster(Path(os.environ.get("KUBECONFIG", ""))):
        print("unset KUBECONFIG", NAME_VARIABLE)
