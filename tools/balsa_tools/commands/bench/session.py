"""Carry out a command line of `balsa bench`: choose the target, show the progress, and write the results."""

import asyncio
import getpass
import os
import re
import resource
import shlex
import sys
import time
from argparse import Namespace
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import TextIO

import msgspec
import uvloop

from balsa_base.program import input_files, output
from balsa_base.program.redaction import redacted
from balsa_base.program.suggestion import Balsa
from balsa_launcher import health
from balsa_launcher.errors import NO_API, ClusterError
from balsa_launcher.home import Home
from balsa_launcher.lifecycle.progress import Progress
from balsa_launcher.state import spec_file
from balsa_tools.bench import (
    charts,
    comparison,
    comparison_views,
    etcd_cluster,
    etcd_faults,
    failover,
    faults,
    findings,
    gate,
    pairing,
    places,
    plan,
    programs,
    report,
    result,
    targets,
    text,
    variants,
    verdict,
)
from balsa_tools.bench.comparison import Row
from balsa_tools.bench.generator import cancel
from balsa_tools.bench.plan import API, STORE, BadUsage, Choices, Step
from balsa_tools.bench.result import Outcome, Result
from balsa_tools.bench.run import Run, Settings
from balsa_tools.bench.targets import Target
from balsa_tools.bench.workload import file
from balsa_tools.bench.workload.model import Definition
from balsa_tools.bench.workload.quantities import MAX_RATE
from balsa_tools.choice import cluster_store
from balsa_tools.commands import selection
from balsa_tools.commands.bench import recording, terminal
from balsa_tools.commands.bench.rounds import Rounds
from balsa_tools.evidence.mask import BY_SYNTAX
from balsa_tools.evidence.masked_result import masked
from balsa_tools.report import files, plot

WARM_UP_SHARE = 0.2
MAX_WARM_UP_S = 2.0
PROGRESS_INTERVAL_S = terminal.PROGRESS_INTERVAL_S
FRAME_CHARS = terminal.FRAME_CHARS
LOG_INTERVAL_S = 20.0  # between two lines of progress where there is no terminal
_COMMAND_FIELDS = ("command",)  # It repeats the run, and `_command_line` has removed its password.
_THIS_RUN = "this run"
_PICTURE_SUFFIXES = (".gif", ".jpeg", ".jpg", ".pdf", ".png", ".svg", ".webp")
SPARE_FILES = 100
NEEDS = {
    "context": "kubeconfig",
    "cacert": "endpoints",
    "cert": "endpoints",
    "key": "cert",
    "user": "endpoints",
    "max_rate": "capacity",
    "since": "record",
    "client": "record",
}


def measure(args: Namespace) -> int:
    """Run the benchmark that the arguments describe, and return the exit status. Raises BadUsage and BadPlan before
    anything is measured, and ClusterError.
    """
    _check_recording(args)
    _check_search(args)
    varied = variants.parse(args.vary)
    paths = _Paths(args)
    if args.record:
        recording.write(args, path := _record_path(args))
        if not (args.scale or args.capacity):
            return 0
        args.workloads = [str(path.absolute())]
    settings = _settings(args)
    baselines = {name: _saved(name) for name in args.compare}
    planned = settings.steps
    if not args.distribution:
        settings = replace(settings, steps=[_as_in_baselines(step, baselines) for step in planned])
    for name, saved in baselines.items():
        _check_baseline(name, saved, settings.steps)
    if args.with_etcd:
        etcd_faults.check(settings.faults, "--with-etcd")
        varied = variants.with_etcd(varied, _own_store_size())
    program_of = _programs(args, varied)
    etcds = dict.fromkeys(
        program for program in map(program_of, varied) if isinstance(program, etcd_cluster.Program)
    )
    if etcds and not args.with_etcd:
        _check_for_etcd(settings, varied[0])
    if args.max_regression is not None and not baselines and len(varied) < 2:
        raise BadUsage("--max-regression needs a baseline: --compare, --saved, --vary or --with-etcd")
    most_clients = plan.MAX_CHOSEN_CLIENTS if args.capacity else max(step.clients for step in settings.steps)
    _allow_connections(most_clients + max(step.watchers for step in settings.steps))
    uses_store = any(step.side != API for step in settings.steps)
    target = None if args.vary or etcds else _target(args, uses_store)
    if target is None or args.repeat > 1:
        is_etcd = [program_of(variant) in etcds for variant in varied]
        _check_fault_durations(settings, list(map(variants.failover_of, varied, is_etcd)), target)
    generator = programs.own()
    outcome = Outcome(
        balsa_bench=result.format_of(settings.steps, args.with_etcd, bool(settings.faults)),
        command=_command_line(),
        target=target.name if target else _temporary_target(varied[0]),
        generator=result.Subject(pairing.BALSA, generator.version, generator.commit),
        began=time.time(),
        cores=len(os.sched_getaffinity(0)),
        load_average=round(os.getloadavg()[0], 2),
    )
    for etcd in etcds:
        outcome.remarks += etcd.handicaps()
    if etcds and settings.faults and not all(step.rate for step in settings.steps):
        outcome.remarks.append(
            "etcd holds a write that it has forwarded to a lost leader for about 7 s. If that blocks all clients, "
            "the outage is longer than the election. To measure the election, use --rate 100 --clients 300."
        )
    if settings.steps != planned:
        outcome.remarks.append("The YCSB workloads used --distribution zipfian, because the baseline did.")
    if args.kubeconfig and target and target.api:
        writes = any(step.side == API and step.workload != "api-get" for step in settings.steps)
        for warning in targets.warnings(target.api, writes):
            print(f"warning: {warning}", file=sys.stderr)
    baseline = next(iter(baselines.values()), None)
    has_repeats = baseline and len({result.step for result in baseline.results}) < len(baseline.results)
    is_compared = args.repeat > 1 or len(baselines) > 1 or args.max_regression is not None or has_repeats
    if target and not is_compared and not args.capacity:
        return _measure_once(args, settings, target, outcome, baseline, paths)
    Rounds(settings, outcome, target, program_of).measure(variants.in_turns(varied, args.repeat))
    outcome = masked(outcome, BY_SYNTAX, _COMMAND_FIELDS)
    return _conclude(args, baselines | {_THIS_RUN: outcome}, paths, outcome)


def _programs(
    args: Namespace, varied: Sequence[variants.Variant]
) -> Callable[[variants.Variant], programs.Program]:
    """Find the programs that take turns, and return a function that gives that of a variant. Raises BadUsage."""
    if args.with_etcd:
        by_store: dict[str, programs.Program] = {
            pairing.ETCD: etcd_cluster.find_program(),
            pairing.BALSA: programs.own(),
        }
        return lambda variant: by_store[variant[pairing.STORE]]
    names = dict.fromkeys(variant[pairing.PROGRAM] for variant in varied if pairing.PROGRAM in variant)
    by_name = {name: programs.find(name) for name in names}
    return lambda variant: by_name[variant[pairing.PROGRAM]] if by_name else programs.own()


def _check_for_etcd(settings: Settings, variant: variants.Variant) -> None:
    etcd_faults.check(settings.faults, "--vary program")
    variants.check_for_etcd(variant, "--vary program")
    if names := [step.workload for step in settings.steps if step.side == API]:
        raise BadUsage(f"an etcd has only a store, and {names[0]} measures the Kubernetes API")


def _temporary_target(variant: variants.Variant) -> str:
    if pairing.PROGRAM in variant:
        return pairing.TARGET_WITH_PROGRAMS
    return pairing.TARGET_WITH_ETCD if pairing.STORE in variant else pairing.TEMPORARY_TARGET


def _check_recording(args: Namespace) -> None:
    if not args.record:
        return
    if args.workloads:
        raise BadUsage("--record writes the workload itself, so it cannot be combined with another one")
    if args.scale or args.capacity:
        return
    measuring = (
        "with_etcd",
        "vary",
        "endpoints",
        "kubeconfig",
        "fault",
        "rate",
        "report",
        "chart",
        "save",
        "csv",
    )
    if given := [name for name in measuring if getattr(args, name)]:
        raise BadUsage(
            f"--record only writes a file from your own store, so it does not take --{given[0].replace('_', '-')}. "
            "To measure that workload too, add --scale 1"
        )


def _record_path(args: Namespace) -> Path:
    _check_suffix("--record", args.record, "YAML", (*_PICTURE_SUFFIXES, ".csv", ".html", ".json"))
    path = _place(args.record, recording.FILE_MARK)
    assert path is not None
    return path


def _check_search(args: Namespace) -> None:
    if args.rate and args.scale:
        raise BadUsage("--rate and --scale both set the rate, so give only one of them")
    if not args.capacity:
        return
    for name in ("rate", "scale", "clients", "requests", "warm_up"):
        if getattr(args, name):
            raise BadUsage(
                f"--capacity chooses the load itself, so it does not take --{name.replace('_', '-')}"
            )
    if args.fault:
        raise BadUsage("--capacity cannot be combined with --fault; try --vary disk-delay or network-delay")
    if (args.endpoints or args.kubeconfig) and not args.max_rate:
        raise BadUsage(
            "--capacity raises the load until the cluster is too slow. With --endpoints or --kubeconfig, "
            "give the highest rate to try with --max-rate"
        )


def _check_fault_durations(
    settings: Settings, behaviours: Sequence[failover.Failover], target: Target | None
) -> None:
    """Say before a series of measurements if its faults are too short for a failover. Raises BadPlan."""
    if target and target.own and settings.faults:
        members = health.store_rows(health.processes(target.own.home))
        behaviours = [failover.from_flags(member["argv"]) for member in members]
    for warning in faults.check_durations(settings.faults, behaviours):
        print(f"warning: {warning}", file=sys.stderr)


def compare_saved(args: Namespace) -> int:
    """Compare saved results, and return the exit status. Raises BadUsage."""
    starts_clusters = args.vary or args.with_etcd
    measures = args.workloads or args.fault or args.capacity or args.scale or args.record or args.repeat > 1
    if measures or starts_clusters or args.clean or args.save:
        raise BadUsage(
            "--saved does not run a benchmark, so it accepts only --report, --chart, --csv, --max-regression and -o"
        )
    runs = {name: _saved(name) for name in (*args.compare, *args.saved)}
    if empty := [name for name, run in runs.items() if not run.results]:
        raise BadUsage(f"{empty[0]} has no result")
    if args.max_regression is not None and not comparison.gated(rows := comparison.rows(runs)):
        problem = (
            "--max-regression has nothing to compare: no two of these results have the same load and cluster"
        )
        raise BadUsage(". ".join([problem, *gate.mismatches(rows)][:2]))
    return _conclude(args, runs, _Paths(args), None)


def _conclude(args: Namespace, runs: dict[str, Outcome], paths: _Paths, measured: Outcome | None) -> int:
    """Show the comparison of these runs, of which one may just have been measured, and return the exit status."""
    rows = comparison.rows(runs)
    tolerated = args.max_regression
    worse = [] if tolerated is None else list(comparison.regressions(rows, tolerated))
    failing = [regression for regression in worse if regression.is_gated and not regression.doubt]
    slower = [regression.describe(tolerated) for regression in failing]
    obstacles = [] if tolerated is None else list(gate.obstacles(runs, rows))
    warnings = list(gate.mismatches(rows))
    warnings += [regression.describe(tolerated) for regression in worse if not regression.is_gated]
    undecided = [change.describe(tolerated) for change in worse if change.is_gated and change.doubt]
    if tolerated is not None:
        undecided += [*comparison.incomparable(comparison.gated(rows)), *gate.open_ended(rows)]
    warnings += [line for line in comparison.incomparable(rows) if line not in undecided]
    is_only_latency = all(regression.is_latency for regression in failing)
    decided = verdict.of_comparison(runs, measured, slower, obstacles, warnings, is_only_latency, undecided)
    out = sys.stderr if args.output in output.FOR_PROGRAMS else sys.stdout
    table = (
        [*comparison_views.table(rows), "", *(f"{text}." for text in findings.of(rows)), ""] if rows else []
    )
    _say(out, *table, f"{decided.headline}.", *decided.findings, *(measured.remarks if measured else ()))
    status = (verdict.status(measured) if measured else 0) or int(bool(slower or obstacles))
    if undecided and not status:
        status = verdict.EXIT_INCONCLUSIVE
    if args.max_regression is not None and not status:
        _say(out, gate.passed(rows, args.max_regression))
    if args.output in output.FOR_PROGRAMS:
        document = msgspec.to_builtins(measured) if measured else {}
        more = {
            "comparison": [comparison.document(row) for row in comparison.by_fault(rows)],
            "regressions": slower + obstacles,
            "inconclusive": undecided,
        }
        output.print_document(document | more, args.output)
    if rows:
        _say(
            out, *paths.write(measured, rows, lambda: comparison_views.page(rows, [*runs.values()], decided))
        )
    return status


def _measure_once(
    args: Namespace,
    settings: Settings,
    target: Target,
    outcome: Outcome,
    baseline: Outcome | None,
    paths: _Paths,
) -> int:
    """Measure each step once, and show its row as soon as it is there."""
    screen = _Screen(args.output in output.FOR_PROGRAMS, text.Table(settings.steps, baseline), target.name)

    def show(measured: Result) -> None:
        measured.compared = result.compare(measured, baseline, target.name) if baseline else None
        screen.show(measured)

    uvloop.run(screen.follow(Run(target, settings, outcome, show)))
    outcome = masked(outcome, BY_SYNTAX, _COMMAND_FIELDS)
    screen.say(*text.ending(outcome))
    if args.output in output.FOR_PROGRAMS:
        output.print_document(msgspec.to_builtins(outcome), args.output)
    if outcome.results:
        rows = comparison.rows(({args.compare[0]: baseline} if baseline else {}) | {_THIS_RUN: outcome})
        screen.say(*paths.write(outcome, rows, lambda: report.page(outcome, baseline)))
    return verdict.status(outcome)


def clean(args: Namespace) -> int:
    async def remove_all(target: Target) -> int:
        left = await places.reach(target, _sides(args), [])
        for place in left:
            if why := await places.remove(target, place):
                raise ClusterError(f"{place} cannot be removed: {why}")
            print(f"removed {place}")
        return len(left)

    if args.workloads or args.fault or args.record:
        raise BadUsage("--clean cannot be combined with a workload or --fault")
    if args.with_etcd:
        raise BadUsage("--clean cannot be combined with --with-etcd, whose clusters remove themselves")
    if not uvloop.run(remove_all(_target(args))):
        print("no run has left anything")
    return 0


class _Paths:
    """The files that the flags ask for. They are chosen before anything is measured. Raises BadUsage."""

    def __init__(self, args: Namespace) -> None:
        _check_suffix("--report", args.report, "HTML", (*_PICTURE_SUFFIXES, ".csv", ".json"))
        _check_suffix("--save", args.save, "JSON", (*_PICTURE_SUFFIXES, ".csv", ".html"))
        _check_suffix("--csv", args.csv, "CSV", (*_PICTURE_SUFFIXES, ".html", ".json", ".xlsx"))
        self._report = _place(args.report, files.REPORT_MARK)
        self._save = _place(args.save, result.FILE_MARK)
        self._csv = _place(args.csv, comparison_views.CSV_MARK)
        other_pictures = [suffix for suffix in _PICTURE_SUFFIXES if suffix != ".svg"]
        _check_suffix("--chart", args.chart, "SVG", (*other_pictures, ".csv", ".html", ".json"))
        self._chart = _place(args.chart, plot.FILE_MARK)

    def write(self, measured: Outcome | None, rows: Sequence[Row], page: Callable[[], str]) -> Iterator[str]:
        """Write each file, and yield the line that says so."""
        if self._save and measured and measured.results:
            files.write(self._save, result.encode(measured))
            yield f"saved: {self._save}"
        if self._csv:
            files.write(self._csv, comparison_views.as_csv(rows))
            yield f"CSV: {self._csv}"
        if self._chart and (chart := next(charts.of(rows), None)):
            files.write(self._chart, plot.as_file(chart))
            yield f"chart: {self._chart}"
        elif self._chart:
            yield f"{self._chart} was not written, because the results have no figure to draw"
        if self._report:
            files.write(self._report, page())
            yield f"report: {self._report}"


def _say(out: TextIO, *lines: str) -> None:
    if lines:
        with suppress(OSError):  # the output is closed, but the cleanup must still run
            print(*map(BY_SYNTAX, lines), sep="\n", file=out, flush=True)


class _Screen:
    """Prints a run's output. The table goes to stdout, unless that is for JSON or YAML; the progress goes to
    stderr.
    """

    def __init__(self, is_for_programs: bool, table: text.Table, target: str) -> None:
        self._out = sys.stderr if is_for_programs else sys.stdout
        self._table = table
        self._head = table.head(target)
        self._progress = Progress(sys.stderr, time.monotonic())
        self._said_s = time.monotonic()

    async def follow(self, run: Run) -> None:
        showing = asyncio.create_task(self._show_progress(run))
        try:
            await run.run()
        finally:
            await cancel(showing)
            self._progress.clear()

    def show(self, measured: Result) -> None:
        self.say(*self._head, *self._table.rows(measured))
        self._head = []

    def say(self, *lines: str) -> None:
        self._progress.clear()
        self._said_s = time.monotonic()
        _say(self._out, *lines)

    async def _show_progress(self, run: Run) -> None:
        warning = None
        while True:
            await asyncio.sleep(PROGRESS_INTERVAL_S)
            if not warning and (warning := run.overdue()):
                self._progress.warn(warning)
            self._progress.waiting(terminal.fitting(run.progress()))
            if not sys.stderr.isatty() and time.monotonic() - self._said_s > LOG_INTERVAL_S:
                self._said_s = time.monotonic()
                self._progress.say(run.progress())


def _settings(args: Namespace) -> Settings:
    choices = Choices(**{name: value for name in Choices.__slots__ if (value := getattr(args, name))})
    paths = [name for name in args.workloads if name not in plan.WORKLOADS and _is_path(name)]
    steps = plan.steps(args.workloads, choices, _sides(args), {name: _workload(name) for name in paths})
    if too_fast := [step for step in steps if step.rate > MAX_RATE]:
        raise BadUsage(f"{too_fast[0].title}: the rate cannot be more than {MAX_RATE:,}")
    if args.capacity and not args.workloads:
        raise BadUsage("--capacity needs a workload, such as store-put")
    if args.fault and (args.kubeconfig or args.endpoints):
        raise BadUsage(
            "--fault needs your own cluster, so it cannot be combined with --kubeconfig or --endpoints"
        )
    if args.vary and (args.kubeconfig or args.endpoints):
        raise BadUsage(
            "--vary starts temporary clusters, so it cannot be combined with --kubeconfig or --endpoints"
        )
    if args.fault and plan.CLUSTER_LOAD in args.workloads:
        raise BadUsage(
            f"cluster-load does not support --fault; run `{Balsa('kill')}` or `{Balsa('chaos')}` alongside it"
        )
    if (args.requests or args.processes) and plan.CLUSTER_LOAD in args.workloads:
        raise BadUsage("cluster-load does not take --requests or --processes")
    if args.requests and (args.seconds or args.warm_up or args.fault):
        raise BadUsage("--requests cannot be combined with --seconds, --warm-up or --fault")
    if args.image and "pod-start" not in args.workloads:
        raise BadUsage("--image is for pod-start")
    seconds = args.seconds or (
        plan.FAULT_SECONDS if args.fault else plan.SECONDS if args.workloads else plan.TOUR_SECONDS
    )
    warm_up_s = min(seconds * WARM_UP_SHARE, MAX_WARM_UP_S) if args.warm_up is None else args.warm_up
    return Settings(
        steps,
        seconds,
        warm_up_s,
        faults.entries(args.fault, seconds),
        args.image or "",
        args.max_write or 0,
        args.processes or 0,
        args.requests or 0,
        args.max_rate or MAX_RATE,
    )


def _is_path(name: str) -> bool:
    return "/" in name or "." in name or os.path.exists(name)  # noqa: PTH110 - this never raises an error


def _workload(name: str) -> Definition:
    return file.parse(_content(name), name)


def _content(name: str) -> bytes:
    try:
        return input_files.read(Path(name))
    except OSError as error:
        raise BadUsage(f"{name} cannot be read: {error.strerror}") from error


def _sides(args: Namespace) -> list[str]:
    for flag, needed in NEEDS.items():
        if getattr(args, flag) is not None and not getattr(args, needed):
            raise BadUsage(f"--{flag.replace('_', '-')} needs --{needed}")
    if args.kubeconfig == "":  # an unset shell variable must not select the user's own cluster
        raise BadUsage("--kubeconfig needs a file")
    sides = [side for side, given in ((STORE, args.endpoints), (API, args.kubeconfig)) if given]
    if args.with_etcd:
        _check_with_etcd(args)
        return [STORE]
    if sides or args.vary or not spec_file.is_store_only(Home.find()):
        return sides or [STORE, API]
    for name in args.workloads:
        if name in plan.WORKLOADS and plan.WORKLOADS[name].side == API:
            raise BadUsage(f"{name} {NO_API}")
    return [STORE]


def _check_with_etcd(args: Namespace) -> None:
    if args.kubeconfig or args.endpoints:
        raise BadUsage(
            "--with-etcd starts temporary clusters, so it cannot be combined with --kubeconfig or --endpoints"
        )
    for name in args.workloads:
        if name in plan.WORKLOADS and plan.WORKLOADS[name].side == API:
            raise BadUsage(f"--with-etcd compares only stores, and {name} measures the Kubernetes API")


def _own_store_size() -> int:
    """Return the number of members in the store of the user's cluster, or the default if there is no such store."""
    spec = spec_file.load(Home.find())
    return len(spec.store_endpoints()) if spec and not spec.etcd_servers else pairing.DEFAULT_MEMBERS


def _target(args: Namespace, uses_store: bool = False) -> Target:
    """Choose what to measure. Raises ClusterError, also if etcdctl's variables name another store."""
    if not args.kubeconfig and not args.endpoints:
        own = targets.own()
        if own.own and uses_store:
            cluster_store.variables(own.own.home, own.own.spec, {}, is_named=bool(selection.typed_name))
        return own
    api = targets.kubernetes(Path(args.kubeconfig), args.context or "") if args.kubeconfig else None
    store = (
        targets.etcd(args.endpoints, args.cacert or "", args.cert or "", args.key or "")
        if args.endpoints
        else None
    )
    names = (
        f"{what} at {','.join(server.urls)}"
        for what, server in (("Kubernetes", api), ("etcd", store))
        if server
    )
    user, has_password, password = (args.user or "").partition(":")
    login = (user, password if has_password else getpass.getpass()) if user else None
    return Target(" and ".join(names), api, store, login=login)


def _saved(name: str) -> Outcome:
    return result.decode(_content(name), name)


def _as_in_baselines(step: Step, baselines: dict[str, Outcome]) -> Step:
    """Give a step the key distribution that it had in the baseline, so that an older gate keeps its meaning."""
    candidates = (step, plan.with_earlier_distribution(step))
    return next((known for run in baselines.values() for known in candidates if run.result_of(known)), step)


def _check_baseline(name: str, baseline: Outcome, steps: Sequence[Step]) -> None:
    if not any(map(baseline.result_of, steps)):
        has = "; ".join(str(result.step) for result in baseline.results if result.succeeded) or "no result"
        raise BadUsage(f"{name} has nothing to compare with {steps[0]}. It has {has}")


def _check_suffix(flag: str, name: str | None, kind: str, misleading: Sequence[str]) -> None:
    if name and (suffix := Path(name).suffix).lower() in misleading:
        fitting = Path(name).with_suffix(f".{kind.lower()}")
        raise BadUsage(f"{flag} writes {kind}, so its file cannot end in {suffix}; use {fitting}")


def _place(name: str | None, mark: re.Pattern[bytes]) -> Path | None:
    if not name:
        return None
    try:
        path = files.place(Path(name), mark)
    except ClusterError as error:
        raise BadUsage(str(error)) from error
    if why := files.kept(Path(name), path):
        print(why, file=sys.stderr)
    return path


def _allow_connections(count: int) -> None:
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    if count + SPARE_FILES > most:
        raise BadUsage(f"{count:,} connections are too many for this shell's limit of {most:,} open files")
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))


def _command_line() -> str:
    """Return the command as it was typed, but without a password, since reports are passed around."""
    words = sys.argv[1:]
    hidden = (
        word.partition(":")[0] if "--user" in (before, word.partition("=")[0]) else word
        for before, word in zip(["", *words], words, strict=False)
    )
    return shlex.join(["balsa", *map(redacted, hidden)])
