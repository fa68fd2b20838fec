"""`balsa env`: the environment variables by which kubectl, etcdctl and Balsa's own store commands find
a cluster."""

from __future__ import annotations

import os
import shlex
import sys
from argparse import ArgumentParser, Namespace
from contextlib import suppress
from pathlib import Path

from balsa_launcher.cluster_spec import ClusterSpec
from balsa_launcher.errors import ClusterError
from balsa_launcher.home import NAME_VARIABLE, Home
from balsa_launcher.role import Role
from balsa_launcher.state import spec_file
from balsa_launcher.store_access import StoreAccess
from balsa_tools import store_variables
from balsa_tools.choice import stores
from balsa_tools.commands import selection
from balsa_tools.commands.hints import say
from balsa_tools.past import moment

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
        **StoreAccess.of(home, spec).variables(),
    }


def lead_to_own_store(words: list[str]) -> None:
    """Set the ETCDCTL_* variables so that `balsa store status` and `balsa store snapshot` address the current
    cluster's store, unless flags or variables name another. This takes `--name` out of `words`. Raises
    ClusterError."""
    if words[:1] != ["store"] or words[1:2] not in ([each] for each in STORE_COMMANDS):
        return
    for position in range(2, len(words)):
        if words[1:3] != ["snapshot", "restore"]:  # there, --name names a member, not a cluster
            words[:] = selection.take(words, position)
    if words[1:3] == ["snapshot", "restore"]:
        words[3:3] = _member_flags(words)
    flags = {word.partition("=")[0] for word in words}
    connects = words[1] == "status" or words[2:3] == ["save"]
    if not connects or flags & {"--data-dir", "-h", "--help"}:
        return
    if "--endpoints" not in flags:
        from balsa_tools.commands import implied

        if "--endpoint" not in flags:
            moment.require_present("store")
        implied.choose("store")
    try:
        choice = stores.find(store_variables.flags_as_variables(words), is_named=bool(selection.typed_name))
    except ClusterError:
        if "--endpoint" in flags:  # This flag names one member, which may belong to any store.
            return
        raise
    for name in (*store_variables.OF_A_STORE, store_variables.PASSWORD):
        os.environ.pop(name, None)
    os.environ.update(choice.variables)
    if choice.cluster:
        _mention_if_stopped(*choice.cluster)


def _mention_if_stopped(home: Home, spec: ClusterSpec) -> None:
    """Explain the refused connections that will follow. Members on other machines may still answer."""
    if not spec.etcd_servers and not home.is_running():
        say(f"note: no cluster is running in {home.root}; `balsa up` starts it", file=sys.stderr)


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
    from balsa_launcher.components import store

    spec = spec_file.load(home)
    return store.restore_flags(spec, directory.name) if spec and directory.name in spec.store_names() else []


def run(args: Namespace) -> int:
    if args.kind:
        _print_for_kind()
        return 0
    home, spec = spec_file.existing(for_clients=True)
    wanted = selection.variables(home) | variables(home, spec)
    if not spec.etcd_servers:
        _convert_key(Path(wanted["ETCDCTL_KEY"]))
    of_stores = dict.fromkeys((*OF_SOME_STORES, *store_variables.misleading(wanted)))
    is_of_another = store_variables.names_another_store(os.environ, wanted[store_variables.ENDPOINTS])
    if not is_of_another and "ETCDCTL_USER" not in wanted:
        del of_stores["ETCDCTL_AUTH_JWT_TOKEN"]  # The user has exported it for this store.
    if stale := [each for each in of_stores if each in os.environ and each not in wanted]:
        print("unset", *stale)
    for name, value in wanted.items():
        print(f"export {name}={shlex.quote(value)}")
    if store_variables.ADDED in os.environ or store_variables.DEFAULTS in os.environ:
        # The variables now belong to the caller. A line with `unset` would break `eval` without quotes.
        print(f"export {store_variables.ADDED}=\nexport {store_variables.DEFAULTS}=")
    return 0


def _convert_key(key: Path) -> None:
    """Give the client key of an earlier release's cluster the form that all of etcd's clients read."""
    with suppress(OSError):
        if b"BEGIN PRIVATE KEY" not in key.read_bytes():
            from balsa_launcher.state import pki  # this is slow to import

            pki.convert_key(key)


def _print_for_kind() -> None:
    """Print shell commands that put Balsa's replacement for `kind` on the PATH, and that unset the variables
    that would tie the shell to another Balsa cluster."""
    from balsa_launcher.state import kubeconfigs
    from balsa_tools.kind import program

    print(f'export PATH={shlex.quote(str(program.directory()))}:"$PATH"')
    if kubeconfigs.is_of_a_cluster(Path(os.environ.get("KUBECONFIG", ""))):
        print("unset KUBECONFIG", NAME_VARIABLE)
