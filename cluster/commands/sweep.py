"""`balsa test-operator`: its flags and its output. `cluster.sweep` does the work."""

from __future__ import annotations

import asyncio
import dataclasses
import logging
import os
import shlex
import sys
import time
from argparse import ArgumentParser, ArgumentTypeError, Namespace, RawDescriptionHelpFormatter
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

import uvloop

from cluster.chaos.outcome import EXIT_BAD_PLAN, EXIT_UNPROVEN
from cluster.commands import hints
from cluster.commands import run as run_command
from cluster.commands import up as up_command
from cluster.errors import EXIT_INTERRUPTED, ClusterError, Interrupted
from cluster.home import Home
from cluster.lifecycle import launch
from cluster.lifecycle.manifests import Manifest
from cluster.lifecycle.progress import Progress, error_line
from cluster.report import files
from cluster.supervisor import fork, process_table
from cluster.sweep import faults, report, scenarios, stage, text
from cluster.sweep.fields import Ignored
from cluster.sweep.outcome import Outcome
from cluster.sweep.scenarios import Step
from cluster.sweep.settings import BadPlan, Settings
from cluster.sweep.sweep import Sweep
from store.client.errors import StoreError
from store.component import output
from store.component.flags import parse_duration

ONE_OF_EACH = {"stores": 1, "apiservers": 1, "schedulers": 1, "controller_managers": 1}
SIMULATED_NODES = {"nodes": 0, "hollow_nodes": 3}  # whose pods get ready, whatever their images are
IN_A_SWEEP = "BALSA_SWEEP"  # tells the test kit that a cluster runs already
LINE_INTERVAL_S = 15.0  # of progress, where the output is no terminal
EPILOG = """\
faults: kill, lose (the answer), 409, 429, 500, hold (a watch), 410 (broken watches), stale (an older view)

examples:
  balsa test-operator --operator 'kopf run shop.py' --scenario ./scenario.sh
  balsa test-operator --operator ./manager --setup config/crd/bases --scenario v1.yaml v2.yaml delete:v2.yaml
  balsa test-operator --operator deployment/shop --setup deploy.yaml --scenario shop.yaml --only kill@7

exit status: 0 no run differs, 1 there are findings, 2 the flags are wrong, 3 nothing was proven, 130 interrupted
"""
DURATIONS = {
    "settle": "time without a write after which a step has settled; less if the state equals the baseline",
    "patience": "how long the repetition of a run that differs waits for a late retry",
    "timeout": "longest time of a command of the scenario; half of it is the longest time to settle",
    "budget": "time after which no further run begins",
}
_FLAGS = {"patience": ["--retry-timeout", "--patience"]}  # the second is that of earlier releases


def arguments(parser: ArgumentParser) -> None:
    parser.usage = "balsa test-operator --operator COMMAND --scenario STEP ... [flags] [settings of balsa up]"
    parser.epilog, parser.formatter_class = EPILOG, RawDescriptionHelpFormatter
    add = parser.add_argument
    add(
        "--operator",
        required=True,
        metavar="COMMAND",
        help="a command that gets KUBECONFIG, or deployment/NAME",
    )
    add(
        "--scenario",
        required=True,
        nargs="+",
        action="extend",
        metavar="STEP",
        help="steps, in turn: a command, a file or directory of manifests to apply, or delete:FILE",
    )
    add(
        "--setup",
        type=Path,
        nargs="+",
        action="extend",
        default=[],
        metavar="FILE",
        help="manifests that all runs begin with",
    )
    add(
        "--check",
        action="append",
        default=[],
        metavar="COMMAND",
        help="has to succeed at the end of each run; repeatable",
    )
    add(
        "--ignore",
        action="append",
        default=[],
        metavar="KIND[/NAME][:PATH]",
        help="what may differ; repeatable",
    )
    add("--only", default="", metavar="FAULT,…", help="try only these, such as kill@7 or stale")
    usual = Settings("", ())
    for name, meaning in DURATIONS.items():
        default_s = getattr(usual, f"{name}_s")
        add(
            *_FLAGS.get(name, [f"--{name}"]),
            dest=name,
            type=_duration,
            default=default_s,
            metavar="DURATION",
            help=f"{meaning} (default: {default_s:g}s)",
        )
    output.add_flag(parser, "text")
    add("--report", type=Path, metavar="FILE", help="write an HTML report; a file of yours is never replaced")
    add("--junit", type=Path, metavar="FILE", help="write JUnit's XML, likewise")
    up_command.settings_arguments(parser)


def run(args: Namespace) -> int:
    try:
        return _run(args)
    except Interrupted:
        raise
    except (ClusterError, StoreError) as error:
        print(error_line(sys.stderr, text.printable(str(error))), file=sys.stderr)
        return EXIT_BAD_PLAN if isinstance(error, BadPlan) else EXIT_UNPROVEN


def _run(args: Namespace) -> int:
    settings = _settings(args)
    definitions, steps = scenarios.read(settings.scenario)
    setup = [*definitions, *scenarios.read_manifests(settings.setup)]
    stage.check_deployment(settings, setup)
    writers = _writers(args)
    outcome, is_interrupted = Outcome(time.time(), settings.operator), False
    fork.become_subreaper()
    try:
        usual = {**ONE_OF_EACH, **({"nodes": 1} if settings.deployment else SIMULATED_NODES)}
        with run_command.temporary_cluster(args, usual) as (home, variables), launch.interrupted_by_signals():
            uvloop.run(_sweep(home, settings, {**variables, IN_A_SWEEP: "1"}, setup, steps, outcome))
    except KeyboardInterrupt:
        if not outcome.runs:
            raise
        is_interrupted = True
    finally:
        process_table.kill_descendants(os.getpid())
    outcome.seconds = round(time.time() - outcome.began, 1)
    for path, write in writers.items():
        path.write_text(write(outcome), encoding="utf-8")
    _print(args, outcome, list(writers))
    return EXIT_INTERRUPTED if is_interrupted else outcome.status


def _settings(args: Namespace) -> Settings:
    only = [each.strip() for each in args.only.split(",") if each.strip()]
    faults.check(only)
    for each in args.ignore:
        Ignored.parse(each)
    if not all(each.strip() for each in (args.operator, *args.scenario, *args.check)):
        raise BadPlan("a command is empty")
    durations = {f"{name}_s": getattr(args, name) for name in DURATIONS}
    return Settings(args.operator, args.scenario, args.setup, args.check, args.ignore, only, **durations)


def _writers(args: Namespace) -> dict[Path, Callable[[Outcome], str]]:
    """Choose the files now, so that no sweep is in vain. Raises BadPlan."""
    wanted = ((args.report, files.REPORT_MARK, report.page), (args.junit, report.JUNIT_MARK, report.junit))
    try:
        return {files.place(path, mark): write for path, mark, write in wanted if path is not None}
    except ClusterError as error:
        raise BadPlan(str(error)) from error


async def _sweep(
    home: Home,
    settings: Settings,
    variables: Mapping[str, str],
    setup: Sequence[Manifest],
    steps: Sequence[Step],
    outcome: Outcome,
) -> None:
    logging.disable(logging.WARNING)  # of connections that the faults break
    ignored = [Ignored.parse(each) for each in settings.ignored]
    if name := settings.deployment:
        ignored += [
            Ignored("deployment", name),
            Ignored("replicaset", f"{name}-*"),
            Ignored("pod", f"{name}-*-*"),
        ]
    doing = ["preparing"]
    shown = asyncio.create_task(_show_progress(doing, outcome))
    try:
        async with stage.prepared(home, settings, variables, setup, steps) as prepared:
            await Sweep(prepared, settings, outcome, lambda what: doing.__setitem__(0, what), _replay).run(
                ignored
            )
    finally:
        shown.cancel()
        await asyncio.wait([shown])


async def _show_progress(doing: Sequence[str], outcome: Outcome) -> None:
    progress, line_at_s = Progress(sys.stderr, time.monotonic()), time.monotonic() + LINE_INTERVAL_S
    try:
        while True:
            line = f"{doing[0]}, {len(outcome.findings)} found" if outcome.findings else doing[0]
            progress.waiting(line)
            if not sys.stderr.isatty() and time.monotonic() >= line_at_s:
                line_at_s += LINE_INTERVAL_S
                progress.say(f"  {line}")
            await asyncio.sleep(0.1)
    finally:
        progress.clear()


def _replay(fault: str) -> str:
    """Return the command as it was typed, for one fault."""
    words, typed = [], iter(sys.argv[1:])
    for word in typed:
        if word.partition("=")[0] not in ("--only", "--budget", "--report", "--junit", "-o", "--output"):
            words.append(word)
        elif "=" not in word:
            next(typed, None)
    return f"{hints.program()} {shlex.join([*words, '--only', fault] if fault else words)}"


def _print(args: Namespace, outcome: Outcome, written: Sequence[Path]) -> None:
    if args.output in output.FOR_PROGRAMS:
        whole = {"status": outcome.status, "runs": outcome.runs, **dataclasses.asdict(outcome)}
        output.print_document(whole, args.output)
        return
    print(*text.lines(outcome), *(f"wrote {each}" for each in written), sep="\n")


def _duration(word: str) -> float:
    if (seconds := parse_duration(word)) <= 0:
        raise ArgumentTypeError("must be longer than 0s")
    return seconds
