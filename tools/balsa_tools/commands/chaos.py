"""`balsa chaos`: a run with its report, and `inject`, `ls` and `heal` for single faults."""

import asyncio
import dataclasses
import os
import random
import secrets
from argparse import ArgumentParser, Namespace, RawDescriptionHelpFormatter
from contextlib import suppress
from pathlib import Path

import yaml

from balsa_base.encodings import yaml_text
from balsa_base.program import input_files, output
from balsa_base.program.suggestion import Balsa
from balsa_control_plane.api import meta
from balsa_launcher import control
from balsa_launcher.client import ClusterClient, other_servers
from balsa_launcher.errors import ClusterError, Unavailable
from balsa_launcher.faults.kinds import KINDS, MACHINE, OPTIONS
from balsa_launcher.state import spec_file
from balsa_tools import store_variables
from balsa_tools.chaos.faults import catalog, schedule, strikes
from balsa_tools.chaos.faults import plan as plans
from balsa_tools.chaos.faults.fault_kind import Landing
from balsa_tools.chaos.faults.plan import Settings
from balsa_tools.chaos.faults.schedule import Schedule
from balsa_tools.chaos.results.outcome import EXIT_BAD_PLAN, EXIT_UNPROVEN, Outcome
from balsa_tools.chaos.syntax import words
from balsa_tools.chaos.syntax.checks import COMMAND, PYTHON
from balsa_tools.chaos.syntax.planned import Entry, Plan
from balsa_tools.chaos.syntax.settings import OF_APP, REPEATED, SINGLE, SWITCHES
from balsa_tools.chaos.syntax.words import BadPlan
from balsa_tools.chaos.targets import aim
from balsa_tools.chaos.workloads.default_plan import Target
from balsa_tools.choice import cluster_store
from balsa_tools.commands import selection
from balsa_tools.commands.chaos_results import Results, print_result
from balsa_tools.commands.hints import pinned_program
from balsa_tools.commands.parser import complain

SEEDS = 1_000_000  # random seeds stay below this, so that they are short enough to type
_KINDS = "\n".join(
    f"  {name + ' ' + catalog.KINDS[name].usage:<22}"
    f"{' '.join(f'{option}={OPTIONS[option]}' for option in kind.options if option != 'namespace'):<29} {kind.help}"
    for name, kind in KINDS.items()
)
EPILOG = f"""\
a fault is 'KIND [TARGET] [leader] [count=N] [for=3s..10s] [OPTION]'; a target is a process, a component,
all, or a control-plane machine; a selector may be a workload, and takes namespace=default; a client of the
store is all, a PID, a program's name, user/NAME, pod/NAME, or a selector:
{_KINDS}

examples:
  balsa chaos --app ./service -- ./smoke-test.sh
  balsa chaos --app './service --port 808$BALSA_REPLICA' --replicas 3 --stores 3 -- ./smoke-test.sh
  balsa chaos deployment/shop
  balsa chaos namespace/shop -- ./smoke-test.sh
  balsa chaos --minutes 5 --check http://127.0.0.1:30080/health
  balsa chaos --fault node-loss --fault 'pod-kill app=web' --check 'deployment/web condition=Available'
  balsa chaos --fault 'node-loss node-2 skip=6m' --check http://127.0.0.1:30080/health
  balsa chaos -f plan.yaml
  balsa chaos --observe --history history.json
  balsa chaos inject partition store leader for=30s
  balsa chaos inject lose-reply my-service key=/jobs/

exit status: 0 passed, 1 failed, 2 invalid plan, 3 inconclusive, 130 interrupted
"""


def arguments(parser: ArgumentParser) -> None:
    parser.epilog = EPILOG
    parser.formatter_class = RawDescriptionHelpFormatter
    parser.add_argument(
        "-f", "--plan", metavar="FILE", help="YAML file of these settings; flags take precedence"
    )
    for key, (flag, metavar, text) in REPEATED.items():
        parser.add_argument(
            f"--{flag}", dest=key, metavar=metavar, action="append", help=f"{text}; repeatable"
        )
    for name, (metavar, default, text) in SINGLE.items():
        if name in SWITCHES:
            parser.add_argument(f"--{name}", dest=name, action="store_const", const="true", help=text)
            continue
        parser.add_argument(
            *(["-n"] if name == "namespace" else []),
            f"--{name}",
            dest=name,
            metavar=metavar,
            help=f"{text} (default: {default})" if default else text,
        )
    parser.add_argument(
        "--report",
        metavar="FILE",
        help="path of the HTML report; only overwrites files that Balsa wrote (default: report.html)",
    )
    parser.add_argument(
        "--junit",
        metavar="FILE",
        help="also write the verdicts as JUnit XML; only overwrites files that Balsa wrote",
    )
    parser.add_argument(
        "--history",
        metavar="FILE",
        help="also write the store's history as JSON; only overwrites files that Balsa wrote",
    )
    parser.add_argument(
        "--observe",
        action="store_true",
        help="check the cluster until Ctrl-C, while you inject faults yourself",
    )
    parser.add_argument(
        "--dry-run", action="store_true", help="print the planned rounds without injecting faults"
    )
    output.add_flag(parser, "text")
    actions = parser.add_subparsers(
        dest="action", metavar="[ACTION]", title="single faults, instead of a run"
    )
    inject = actions.add_parser("inject", help="inject one fault, which expires after 1m unless you set for=")
    inject.add_argument("words", nargs="+", metavar="WORD", help="the fault, such as: pause node-2 for=30s")
    inject.add_argument(
        "--holder", type=int, default=0, metavar="PID", help="also remove the fault when this process exits"
    )
    listing = actions.add_parser("ls", help="list active faults")
    heal = actions.add_parser("heal", help="remove active faults")
    heal.add_argument(
        "ids", nargs="*", type=int, metavar="ID", help="fault ID from `balsa chaos ls` (default: all)"
    )
    for action in (inject, listing, heal):
        output.add_flag(action, "text", is_inherited=True)


def run(args: Namespace) -> int:
    try:
        if args.action and (
            args.plan
            or args.dry_run
            or args.junit
            or args.history
            or args.observe
            or any(getattr(args, name) for name in (*SINGLE, *REPEATED))
        ):
            raise BadPlan(f"{args.action} takes none of the flags of a run")
        return {None: _run_chaos, "inject": _inject, "ls": _list_faults, "heal": _heal_faults}[args.action](
            args
        )
    except ClusterError as error:
        complain(str(error))
        return EXIT_BAD_PLAN if isinstance(error, BadPlan) else 1 if args.action else EXIT_UNPROVEN


# ---- a run


def _run_chaos(args: Namespace) -> int:
    given = _read_plan_settings(args)
    if "app" in given.single:
        from balsa_tools.commands import chaos_application  # this imports the clients

        return chaos_application.test(args, given)
    for name in given.single.keys() & OF_APP:
        raise BadPlan(f"--{name} needs --app")
    if args.observe:
        return _observe(args, given)
    plans.of(given)  # report an invalid plan before the cluster is asked
    target = _target(given)
    plan = plans.of(target.settings if target else given)
    client = ClusterClient(*spec_file.existing())
    plan = dataclasses.replace(plan, entries=[_by_name(entry, client) for entry in plan.entries])
    rounds = Schedule(plan, strikes.all_victims(client))
    if args.dry_run:
        return _preview(args, plan, rounds)
    if any(check.kind in (COMMAND, PYTHON) for check in plan.checks):
        _lead_checks_to_store(client)
    results = Results(args, client, plan)
    outcome = _run_plan(results, client, plan, rounds, target)
    _add_replay(outcome, given, target)
    return results.finish(outcome)


def _lead_checks_to_store(client: ClusterClient) -> None:
    """Make sure that the user's checks will use the store that gets the faults. Raises ClusterError."""
    chosen = cluster_store.variables(client.home, client.spec, {}, is_named=bool(selection.typed_name))
    for name in store_variables.OF_A_STORE:
        if os.environ.get(name) and os.environ[name] != chosen.get(name):
            del os.environ[name]


def _observe(args: Namespace, given: Settings) -> int:
    from balsa_tools.chaos.observation.observe import Observation

    for name in (*given.single, *given.repeated, *(["dry-run"] if args.dry_run else [])):
        if name not in ("minutes", "seed", "store-clients", "invariants", "require-proof"):
            raise BadPlan(f"--observe injects nothing, so it takes no {name}")
    given.single.setdefault("minutes", str(plans.MAX_MINUTES))
    plan = plans.of(given)
    client = ClusterClient(*spec_file.existing())
    if any(check.kind == PYTHON for check in plan.checks):
        _lead_checks_to_store(client)
    results = Results(args, client, plan)
    outcome = asyncio.run(Observation(client, plan, results.say, results.history).run())
    return results.finish(outcome, has_report=bool(args.report or outcome.violations))


def _add_replay(outcome: Outcome, given: Settings, target: Target | None) -> None:
    """Write the commands that repeat a run: the user's own with its seed, and one with all faults and checks."""
    if target is not None:
        outcome.spelled_out = target.settings.replay(len(outcome.rounds), pinned_program())
        if "minutes" in given.single:  # without it, a workload's faults would come in their listed order
            given.single.setdefault("order", "random")
    outcome.replay = given.replay(len(outcome.rounds), pinned_program())


def _by_name(entry: Entry, client: ClusterClient) -> Entry:
    """Return the entry with its target replaced by a machine's name, if the target is that machine's address."""
    names = {server.address: server.name for server in client.spec.servers}
    return dataclasses.replace(entry, target=names.get(entry.target, entry.target))


def _run_plan(
    results: Results, client: ClusterClient, plan: Plan, rounds: Schedule, target: Target | None
) -> Outcome:
    from balsa_tools.chaos.plans.run import Run
    from balsa_tools.chaos.probes import changes

    say = results.say
    say(f"The seed is {plan.seed}. Ctrl-C ends the run and heals the cluster.")
    if target is not None and not results.args.checks:
        say(f"It checks {'; '.join(check.name for check in plan.checks)}.")
    outcome = asyncio.run(Run(client, plan, say, target, results.history).run(rounds))
    outcome.marks = changes.marks(client.home, outcome.began)
    return outcome


def _read_plan_settings(args: Namespace) -> Settings:
    try:
        settings = (
            plans.settings_of(yaml_text.load_settings(input_files.read(Path(args.plan))))
            if args.plan
            else Settings()
        )
    except OSError as error:
        raise BadPlan(f"the plan {args.plan} cannot be read: {error.strerror}") from error
    except (yaml.YAMLError, BadPlan) as error:
        raise BadPlan(f"{args.plan}: {' '.join(str(error).split())}") from error
    given = {name: value for name, value in vars(args).items() if value is not None}
    if "limits" in given:  # a flag about one component must not lift the file's limit of another
        given["limits"] = [*settings.repeated.get("limits", ()), *given["limits"]]
    if "spare" in given:
        given["spare"] = [*settings.repeated.get("spare", ()), *given["spare"]]
    settings.single |= {name: given[name] for name in SINGLE if name in given}
    settings.repeated |= {name: given[name] for name in REPEATED if name in given}
    settings.single.setdefault("seed", str(secrets.randbelow(SEEDS)))
    return settings


def _target(settings: Settings) -> Target | None:
    """Read the workload or the namespace at which the settings aim, if any."""
    name = settings.single.get("workload", "")
    namespace = settings.single.get("namespace", "")
    if not name:
        if namespace:
            raise BadPlan("--namespace is that of a workload; faults and checks take namespace=NAME")
        return None
    from balsa_tools.past import source  # this is slow to import

    spec_file.require_api(f"the workload {name}")
    client = ClusterClient(*spec_file.existing())
    if not (whole := aim.namespace_named(name)):
        found = aim.find(client, name, namespace or source.default_namespace(client.home))
        settings.single["namespace"] = meta.namespace_of(found)
        return Target(client, settings, {aim.spelled_out(name): found})
    if namespace not in ("", whole):
        raise BadPlan(f"{name} and --namespace {namespace} name different namespaces")
    if not (workloads := aim.of_namespace(client, whole)):
        raise BadPlan(f"the namespace {whole} has no Deployment, StatefulSet or DaemonSet with pods")
    return Target(client, settings, workloads)


def _preview(args: Namespace, plan: Plan, rounds: Schedule) -> int:
    """Print the rounds that would run if the cluster recovered at once."""
    shown = []
    at_s = 0.0
    for planned in rounds:
        shown.append([str(strike) for strike in planned])
        at_s += max(strike.after_s + strike.for_s for strike in planned) + plan.rest_s
        if at_s >= plan.seconds:
            break
    lines = [f"round {number}: {'; '.join(faults)}" for number, faults in enumerate(shown, 1)]
    print_result(args, {"seed": plan.seed, "rounds": shown}, [f"The seed is {plan.seed}.", *lines])
    return 0


# ---- single faults


def _inject(args: Namespace) -> int:
    """Run `balsa chaos inject`, which starts one fault. A component as the target means all its processes, as for
    `balsa kill`. A run's `--limit` on how many may be broken at once does not apply.
    """
    entry = plans.entry(args.words if args.words[1:] else words.split(args.words[0]), default_for="1m")
    if entry.tolerate_s or entry.extend_s:
        raise BadPlan("tolerate and extend are options of the faults of a run")
    kind = catalog.KINDS[entry.kind]
    if entry.skip_s and not kind.breaks_nothing:
        raise BadPlan(
            "skip is an option of the faults of a run; inject this fault without it, and then time-skip"
        )
    if not entry.target:
        raise BadPlan(f"name what {entry.kind} should target: a process, a component or all")
    client = ClusterClient(*spec_file.existing())
    rng = random.SystemRandom()
    entry = _by_name(entry, client)
    has_processes = not (KINDS[entry.kind].of_pods or kind.breaks_nothing)
    names = schedule.candidates(entry, strikes.all_victims(client)) if has_processes else []
    rng.shuffle(names)
    strike = schedule.drawn(entry, [] if entry.leader or entry.hosting else sorted(names[: entry.count]), rng)
    if answer := kind.inject(landing := Landing(client, strike, args.holder)):
        print_result(args, *answer)
        return 0
    lease, struck = kind.land(landing)
    processes = struck if lease and not KINDS[entry.kind].of_clients else []
    is_elsewhere = any(strikes.place_of(client, process, entry.kind)[0] for process in processes)
    remedy = Balsa("chaos heal") if is_elsewhere else Balsa(f"chaos heal {lease}")
    lasting = f" for {strike.for_s:g} s; `{remedy}` ends it sooner" if lease else ""
    print_result(args, {"id": lease, "struck": struck}, [f"{strike.fault} {', '.join(struck)}{lasting}"])
    return 0


def _list_faults(args: Namespace) -> int:
    answer = _of_all_machines({"op": "faults"})
    lines = [
        f"{fault['id']}: {_describe_fault(fault)}, for {fault['left_s']:.0f} s more{_describe_effects(fault)}"
        for fault in answer["faults"]
    ]
    print_result(args, answer, lines or ["no fault is in force"])
    return 0


def _heal_faults(args: Namespace) -> int:
    request: control.Faults = {"op": "heal", "ids": args.ids} if args.ids else {"op": "heal"}
    answer = _of_all_machines(request)
    lines = [f"healed {_describe_fault(fault)}{_describe_effects(fault)}" for fault in answer["faults"]]
    print_result(args, answer, lines or ["no such fault is in force" if args.ids else "no fault is in force"])
    return 0


def _of_all_machines(request: control.Faults) -> dict[str, list[control.Lease]]:
    """Send a request to each control-plane machine that answers, and return the faults that they report. A request
    with fault IDs goes only to this machine.
    """
    client = ClusterClient(*spec_file.existing())
    found = control.call(client.home, request)["faults"]
    for server in () if "ids" in request else client.spec.other_servers():
        with suppress(Unavailable):
            leases: list[control.Lease] = other_servers.call(client, server.name, request)["faults"]
            found += [
                {**lease, "processes": [f"{server.name}/{name}" for name in lease["processes"]]}
                for lease in leases
            ]
    return {"faults": found}


def _describe_effects(lease: control.Lease) -> str:
    if "effects" not in lease:
        return ""
    return "".join(f"\n    {effect}" for effect in lease["effects"] or ["it has affected no client"])


def _describe_fault(lease: control.Lease) -> str:
    names = lease.get("clients") or lease["processes"]
    if lease["fault"].startswith(f"{MACHINE}-"):
        names = [names[0].rpartition("/")[0] or "this machine"]
    return f"{lease['fault']} {', '.join(names)}"
