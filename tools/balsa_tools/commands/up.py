"""`balsa up`: its flags and its output. `balsa_launcher.settings` declares the settings, `start_plan` computes
the plan, and `start_steps` executes it."""

import os
import shlex
import sys
import time
from argparse import ArgumentParser, ArgumentTypeError, BooleanOptionalAction, Namespace
from contextlib import closing
from dataclasses import replace
from functools import cache, partial
from pathlib import Path
from typing import Any

from balsa_base.program.suggestion import Advice, Balsa
from balsa_launcher import old_releases, settings
from balsa_launcher.client import ClusterClient, PollingClient
from balsa_launcher.cluster_file.description import Description
from balsa_launcher.cluster_spec import ClusterSpec
from balsa_launcher.components import COMPONENTS
from balsa_launcher.components.plan import preview
from balsa_launcher.errors import ClusterError, Waiting
from balsa_launcher.home import HOME_VARIABLE, Home
from balsa_launcher.host import firewalls
from balsa_launcher.lifecycle import changes
from balsa_launcher.lifecycle.changes import ChangeRequest
from balsa_launcher.lifecycle.changing import removed_settings
from balsa_launcher.lifecycle.progress import Progress
from balsa_launcher.lifecycle.starting import restored_members, shared_paths, unfinished
from balsa_launcher.lifecycle.waiting.long_waits import ExplainingProgress
from balsa_launcher.role import Role
from balsa_launcher.settings.kinds import ON, Group, Scope, Setting
from balsa_launcher.shell import home_assignment
from balsa_launcher.state import images, layout, project, project_link, spec_file
from balsa_launcher.wording import counted, kubectl_for
from balsa_node.proxy import host_ports
from balsa_tools.commands import project_file, selection, start, start_steps
from balsa_tools.commands.contents import Contents
from balsa_tools.commands.doctor import kubectl_version
from balsa_tools.commands.hints import program
from balsa_tools.commands.start_plan import Plan, Request

PLACE = (
    f"Without --name, Balsa finds the cluster through ${HOME_VARIABLE} or the .balsa link in the working "
    "directory. Settings that you omit keep their current values. Without -f, Balsa looks for balsa.yaml "
    "in the working directory and its parents."
)

USUAL_FILE = Path(project.FILE_NAME)

_STORE_ADVICE = (
    Balsa("store put greeting hello"),
    Balsa("store status"),
    Advice(t'eval "$({Balsa("env")})"  # for etcdctl; in Python: balsa_cluster.store.connect()'),
)

# What must not be repeated at each edit. A slip in an editor is no consent to losing data.
_ONCE = {"from": "saved"} | {
    flag: flag.replace("-", "_")
    for flag in ("dry-run", "delete-after", "delete-data", "delete-volumes", "move-data", "cluster-reset")
}

_kubectl = cache(kubectl_version.kubectl)


def arguments(parser: ArgumentParser) -> None:
    parser.usage = "balsa up [--name NAME] [-f FILE] [flags]"
    parser.epilog = PLACE
    settings_arguments(parser)
    switch = partial(parser.add_argument, action="store_true")
    switch(
        "--dry-run", help="only print what would change; piped output also lists each process and its flags"
    )
    switch("--watch", help="rebuild and reapply after each edit, and show the pods' logs, until Ctrl-C")
    switch("--schema", help="print the JSON schema of cluster files, and exit")
    parser.add_argument(
        "--delete-after",
        type=int,
        metavar="PID",
        help="stop and delete this new cluster when process PID exits; in a script, pass $$",
    )
    parser.add_argument(
        "--autostart",
        action=BooleanOptionalAction,
        help="install a systemd unit that starts this cluster after a reboot, or remove it",
    )
    changing = parser.add_argument_group("changing an existing cluster")
    changing.add_argument(
        "--reset",
        action="append",
        type=_resettable,
        metavar="SETTING",
        help="reset a setting to its default, such as nodes, egress or apiserver=--event-ttl; can be repeated",
    )
    switch = partial(changing.add_argument, action="store_true")
    switch("--delete-volumes", help="when nodes are removed, delete their local volumes with all data")
    switch(
        "--delete-data",
        help="delete PersistentVolumeClaims, namespaces, CRDs and generated Secrets that were removed "
        "from the cluster file",
    )
    switch(
        "--move-data",
        help="when you change or reset --etcd-servers, stop the cluster and copy its objects, your own keys "
        "and the users to the new store",
    )
    switch(
        "--cluster-reset",
        help="recover from this machine's data after permanently losing a majority of store members or "
        "control-plane machines; with --from, replace the store with that backup",
    )


def settings_arguments(parser: ArgumentParser, needs_api: bool = False) -> None:
    """Add to a parser the flags for a cluster's settings, its cluster file, and extra flags of its
    components. With `needs_api`, the settings of a store without Kubernetes are left out."""
    start.arguments(parser.add_argument_group("cluster files"))
    groups = {group: parser.add_argument_group(group) for group in Group}
    for key, setting in settings.by_key().items():
        if needs_api and setting.scope is Scope.LONE_STORE:
            parser.set_defaults(**{key: None})
            continue
        optional: dict[str, Any] = {"nargs": "?", "const": setting.bare} if setting.bare else {}
        groups[setting.group].add_argument(
            f"--{setting.name}",
            **optional,
            type=partial(_parse_setting_argument, setting),
            choices=[str(choice) for choice in setting.choices] or None,
            metavar=None if setting.choices else setting.metavar,
            help=f"{setting.help} (default: {setting.default})",
        )
    add = parser.add_argument_group("components").add_argument
    add(
        "--flag",
        dest="flags",
        action="append",
        type=_parse_component_flag,
        metavar="COMPONENT=--FLAG[=VALUE]",
        help="pass an extra flag to a component, as in "
        "apiserver=--audit-log-path=/tmp/audit.log; can be repeated",
    )
    text = "start each process as a separate program, which takes longer and uses more memory"
    add("--exec", action="store_true", help=text)


def chosen(args: Namespace) -> dict[str, Any]:
    """Return the settings that were given by the flags of `settings_arguments`. Raises ClusterError for a value
    that this machine does not support.
    """
    values: dict[str, Any] = {}
    for key, setting in settings.by_key().items():
        if (value := getattr(args, key)) is not None:
            if why := setting.unavailable(value):
                raise ClusterError(f"--{setting.name} {value}: {why}")
            values[key] = value
    for component, flag in args.flags or ():
        values.setdefault("flags", {}).setdefault(component, []).append(flag)
    return values


def run(args: Namespace) -> int:
    if args.schema:
        from balsa_launcher.cluster_file import schema

        print(schema.text(), end="")
        return 0
    if args.autostart and args.delete_after:
        raise ClusterError("--autostart and --delete-after cannot be used together")
    if args.watch and (once := [flag for flag, key in _ONCE.items() if getattr(args, key)]):
        raise ClusterError(f"--watch and --{once[0]} cannot be used together")
    began = time.monotonic()
    is_home_chosen = bool(os.environ.get(HOME_VARIABLE))
    # A test's cluster, a saved one and a lone store are independent of the project in this directory.
    is_apart = args.file or args.saved or args.delete_after or args.store_only == ON
    found = None if is_apart else project_file.find()
    args.file = args.file or found
    described = start.description(args)
    if described.name and not found and not os.environ.get(HOME_VARIABLE):
        selection.select(described.name)
    start.print_warnings(described)
    start_cluster = partial(_start, args, is_home_chosen=is_home_chosen, must_ask=found is not None)
    if not args.watch:
        return start_cluster(described, began)
    if described.file is None or not described.file.is_file():
        raise ClusterError(f"--watch needs a cluster file: write a {USUAL_FILE}, or name one with -f")
    from balsa_tools.commands import watch

    return watch.follow(args, described.file, start_cluster, must_ask=found is not None)


def _start(
    args: Namespace,
    described: Description,
    began: float,
    watcher: start_steps.Watcher | None = None,
    *,
    is_home_chosen: bool,
    must_ask: bool,
) -> int:
    """Read the request, compute its plan, and then print or execute that."""
    home = Home.resolve()
    progress = ExplainingProgress(sys.stdout, began, home)
    saved = args.saved
    if not args.dry_run:
        saved = _clear_leftovers(home, saved, progress)
    elif _print_leftovers(home, saved):
        return 0
    if home.role() is Role.WORKER:
        return _start_worker(args, home, described, progress)
    request, of_removed = _request(args, home, described, saved, is_home_chosen)
    listed = Contents(described)
    if args.dry_run:
        _print_plan(home, start_steps.prepare(home, request, listed), of_removed)
        return 0
    for line in of_removed:
        print(line)
    if not home.spec.exists():
        _mention_alternatives(home)
    chosen = {**dict.fromkeys(request.change.reset), **request.change.chosen}
    consent = project_file.Consent(home, args.file, described, must_ask=must_ask, chosen=chosen)
    consent.confirm(listed.objects)
    plan = start_steps.prepare(home, request, listed)
    try:
        start_steps.Execution(home, plan, listed, consent, progress, watcher).run()
    except Waiting as error:
        _keep_waiting(home, request, listed, error, progress)
        return 0
    except ClusterError:
        project_link.remove_if_empty(home)
        raise
    _print_result(home, listed, time.monotonic() - began, args.wait, is_copy=saved is not None)
    return 0


def _clear_leftovers(home: Home, saved: Path | None, progress: Progress) -> Path | None:
    """Remove what makes the state directory neither empty nor a cluster, and return the file to start from."""
    if dropped := project_link.drop_foreign(home):
        print(f"{dropped}; this folder gets a new cluster")
    unfinished.clear(home, progress, from_saved=saved is not None)
    if (restored := restored_members.as_backup(home, progress)) and saved is None:
        print(f"continuing as `{Balsa(f'up --from {shlex.quote(str(restored))}')}`")
        return restored
    return saved


def _print_leftovers(home: Home, saved: Path | None) -> bool:
    """Print what `_clear_leftovers` would do, and return whether that is anything. There is no plan before it."""
    project_link.check_original(home)
    from_saved = saved is not None
    effect = unfinished.preview(home, from_saved=from_saved) or restored_members.preview(
        home, from_saved=from_saved
    )
    if effect is not None:
        print(f"# {effect}", f"# would create a cluster in {home.root}", sep="\n")
    return effect is not None


def _request(
    args: Namespace, home: Home, described: Description, saved: Path | None, is_home_chosen: bool
) -> tuple[Request, list[str]]:
    """Combine the flags, the cluster file and the `saved` file. Also return a line about each setting that the
    cluster file no longer has. Raises ClusterError."""
    change = ChangeRequest(
        start.merged(described.chosen, chosen(args)),
        tuple(args.reset or ()),
        args.delete_volumes,
        move_data=args.move_data,
    )
    backup = _backup_for_existing(home, saved, change, args.cluster_reset)
    if backup is None:
        change = start.with_saved(change, home, saved, args.skip_hash_check)
    change, of_removed = removed_settings.with_resets(home, described, change)
    request = Request(
        replace(change, resets_store=args.cluster_reset or backup is not None),
        described,
        backup=backup,
        skip_hash_check=args.skip_hash_check,
        cluster_reset=args.cluster_reset,
        links_state=not (is_home_chosen or home.name),
        owner_pid=args.delete_after,
        autostart=args.autostart,
        unshares_paths=settings.MOUNTS.key in (args.reset or ()),
        delete_data=args.delete_data,
        exec_=args.exec,
        wait_s=args.wait,
    )
    return request, of_removed


def _backup_for_existing(
    home: Home, saved: Path | None, change: ChangeRequest, may_replace: bool
) -> Path | None:
    """Return `saved` if it is a backup for a cluster that exists already. Raises ClusterError if the store of that
    cluster must not be replaced."""
    if saved is None or not layout.holds_cluster(home):
        return None
    from balsa_store.backup import sources
    from balsa_tools.saved import restore

    if not sources.is_backup(saved):
        return None
    restore.check_in_place(home, saved, change, may_replace=may_replace)
    return saved


def _start_worker(args: Namespace, home: Home, described: Description, progress: Progress) -> int:
    """Start the node of a machine that has joined a cluster. It has no settings, and so no plan."""
    given = (args.reset, args.file, args.saved, args.delete_after)
    switches = (args.delete_volumes, args.move_data, args.dry_run, args.cluster_reset)
    if described.chosen or chosen(args) or any(given) or any(switches):
        raise ClusterError(
            "this machine has joined a cluster elsewhere, whose control plane has its settings"
        )
    from balsa_tools.commands import join

    old_releases.refuse(home)
    unfinished.check(home)
    start_steps.set_autostart(home, args.autostart, "node")
    is_upgrade = shared_paths.is_pending(home)
    status = join.up(home)
    if is_upgrade:  # The node's agent has converted its own record.
        shared_paths.report(shared_paths.current(home), progress)
    return status


def _keep_waiting(home: Home, request: Request, listed: Contents, error: Waiting, progress: Progress) -> None:
    """Finish the start of a control-plane machine whose store has no majority yet. Raises Waiting if the request
    has changes, which need the other machines."""
    start_steps.set_autostart(home, request.autostart, "cluster")
    has_settings = (request.change.chosen.keys() - {"listen"}) or request.change.reset
    if has_settings or listed.objects or request.described.charts:
        raise Waiting(
            f"{error} Type this command again then; the others do not know of it, so it will not last."
        ) from error
    progress.warn(f"this machine is running, and is still waiting for the others. {error}")


def _print_result(home: Home, listed: Contents, elapsed_s: float, wait_s: float, *, is_copy: bool) -> None:
    _, spec = spec_file.existing(home)
    print(f"the {'store' if spec.is_store_only else 'cluster'} is ready after {elapsed_s:.1f} s. Now run:")
    for line in _STORE_ADVICE if spec.is_store_only else advice(home):
        print(f"  {line}")
    _print_access(spec)
    if spec.is_store_only:
        return
    if of_images := images.situation(home):
        print(of_images)
    for taken in _taken_ports(home, spec, is_copy=is_copy):
        print(f"warning: service/{taken.service} in {taken.namespace}: {taken}")
    if listed.objects or settings.PORTS.of(spec):
        from balsa_tools.commands import application  # this is slow to import

        with closing(PollingClient(home, spec)) as client:
            if listed.objects or application.urls(client, ()):
                application.print_answers(client, listed.objects, wait_s)


def _print_access(spec: ClusterSpec) -> None:
    for line in settings.announcements(spec):
        print(line)
    if spec.listen and (of_firewall := firewalls.remark(spec.listen.rpartition(":")[2])):
        print(of_firewall)


def _taken_ports(home: Home, spec: ClusterSpec, *, is_copy: bool) -> list[host_ports.TakenPort]:
    found = host_ports.taken(home.nodes / host_ports.LOCK)
    if is_copy:
        from balsa_tools.commands import application  # this is slow to import

        found += application.taken_node_ports(ClusterClient(home, spec))
    return list({port[:5]: port for port in found}.values())


def _mention_alternatives(home: Home) -> None:
    """Print how to start the cluster of a parent directory, if there is one, before a new cluster is created."""
    if (other := Home.find()).root != home.root:
        text = "this creates a new cluster; to start the cluster in the parent directory instead"
        print(f"{text}: {home_assignment(other)} {program()} up")


def advice(home: Home) -> list[str]:
    """Return the shell commands that `balsa up` suggests at its end: exporting KUBECONFIG and running
    kubectl, with comments on any problem with that."""
    kubectl = _kubectl()
    remarks = [f"# kubectl {kubectl.how}: {remark}" for remark in kubectl.but]
    if ":" in str(home.kubeconfig):
        return [
            *remarks,
            "# KUBECONFIG is a list, and cannot hold a path with a colon",
            _kubectl_example(home),
        ]
    variables = {"KUBECONFIG": str(home.kubeconfig), **selection.variables(home)}
    assignments = " ".join(f"{name}={shlex.quote(value)}" for name, value in variables.items())
    same = f'# eval "$({Balsa("env")})" exports the same, and the variables of etcdctl'
    return [f"export {assignments}", *remarks, same, "kubectl get nodes"]


def _kubectl_example(home: Home) -> str:
    return f"{kubectl_for(home.kubeconfig)} get nodes"


def _print_plan(home: Home, plan: Plan, of_removed: list[str]) -> None:
    spec = spec_file.completed(plan.cluster.wanted)
    differences = changes.differences(plan.cluster.stored, spec) if plan.cluster.stored else ()
    for line in (*differences, *of_removed, *plan.effects()):
        print(f"# {line}")
    for name in (name for name, most in spec.at_most.items() if most > spec.counts[name]):
        print(f"# {name.replace('_', ' ')}: {spec.bounds(name)}, scaled with the load; the minimum is shown")
    print(f"# in short: {_summarize_spec(spec)}")
    if sys.stdout.isatty():  # the flags would push all this off the screen
        print("# add `| less` to see each process with its flags")
        return
    for process in preview(spec, home):
        if COMPONENTS[process.component].at_first_use:
            print("# at its first use:")
        print(Balsa(shlex.join([process.component, *process.argv])))


def _summarize_spec(spec: ClusterSpec) -> str:
    counts = (
        counted(spec.counts[key], key[:-1].replace("_", " ")) for key in ("nodes", "hollow_nodes", "stores")
    )
    given = (setting for setting in (settings.PORTS, settings.MOUNTS) if setting.get(spec) != setting.default)
    return "; ".join([", ".join(counts), *(f"{setting.name} {setting.get(spec)}" for setting in given)])


def _parse_component_flag(text: str) -> tuple[str, str]:
    component, _, flag = text.partition("=")
    if component not in COMPONENTS or not flag.startswith("--"):
        raise ArgumentTypeError(f"{text!r} is not COMPONENT=--FLAG; components: {', '.join(COMPONENTS)}")
    return component, flag


def _resettable(text: str) -> str:
    """Parse what is to be reset to its default: the name of a setting, or COMPONENT=--FLAG."""
    if "=" in text:
        return "=".join(_parse_component_flag(text))
    known = settings.by_key()
    if (key := text.removeprefix("--").replace("-", "_")) not in known:
        names = ", ".join(setting.name for setting in known.values())
        raise ArgumentTypeError(f"{text!r} is not COMPONENT=--FLAG, nor one of the settings {names}")
    return key


def _parse_setting_argument(setting: Setting, text: str) -> Any:
    try:
        return setting.read(text)
    except ValueError as error:
        raise ArgumentTypeError(str(error)) from None
