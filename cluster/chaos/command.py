"""`balsa chaos`: a run with its report, and `inject`, `ls` and `heal` for single faults."""

from __future__ import annotations

import asyncio
import dataclasses
import os
import random
import secrets
import sys
from argparse import Namespace
from contextlib import suppress
from pathlib import Path
from typing import Any

import orjson
import yaml

from cluster import control
from cluster import spec as specs
from cluster.asking import Asker
from cluster.chaos import plan as plans
from cluster.chaos import report, schedule, strikes, words
from cluster.chaos.fault import POD_KILL
from cluster.chaos.flags import REPEATED, SINGLE
from cluster.chaos.outcome import EXIT_BAD_PLAN, EXIT_UNPROVEN, HEADLINES, Outcome
from cluster.chaos.plan import Plan, Settings
from cluster.chaos.schedule import Schedule
from cluster.chaos.words import BadPlan
from cluster.errors import ClusterError
from cluster.progress import error_line
from cluster.typed import as_typed
from store.component import yaml_text

SEEDS = 1_000_000  # that are drawn: short enough to be typed


def run(args: Namespace) -> int:
    try:
        if args.action and (
            args.plan or args.dry_run or any(getattr(args, each) for each in (*SINGLE, *REPEATED))
        ):
            raise BadPlan(f"{args.action} takes none of the flags of a run")
        return {None: _run, "inject": _inject, "ls": _list, "heal": _heal}[args.action](args)
    except ClusterError as error:
        print(error_line(sys.stderr, as_typed(str(error))), file=sys.stderr)
        return EXIT_BAD_PLAN if isinstance(error, BadPlan) else 1 if args.action else EXIT_UNPROVEN


# ---- a run


def _run(args: Namespace) -> int:
    settings = _settings(args)
    plan = plans.of(settings)
    path = Path(args.report)
    if (
        path.is_dir()
        or not path.parent.is_dir()
        or not os.access(path if path.exists() else path.parent, os.W_OK)
    ):
        raise BadPlan(f"the report cannot be written to {path}; --report FILE names another place")
    ask = Asker(*specs.existing())
    rounds = Schedule(plan, _components(ask))
    if args.dry_run:
        return _preview(args, plan, rounds)
    outcome = _carry_out(args, ask, plan, rounds)
    outcome.replay = settings.replay(len(outcome.rounds))
    path.write_text(report.page(outcome), encoding="utf-8", errors="replace")
    lines = ["", f"{HEADLINES[outcome.status]}. {outcome.summary()}", *outcome.violations, *outcome.doubts]
    lines += [f"report: {path}", f"replay: {outcome.replay}"]
    _print(args, {"status": outcome.status, **dataclasses.asdict(outcome)}, lines)
    return outcome.status


def _carry_out(args: Namespace, ask: Asker, plan: Plan, rounds: Schedule) -> Outcome:
    from cluster.chaos import changes  # with the clients, which a single fault does without
    from cluster.chaos.run import Run

    def say(line: str) -> None:
        with suppress(BrokenPipeError):  # the report is still worth writing
            print(line, file=sys.stderr if args.output == "json" else sys.stdout, flush=True)

    say(f"The seed is {plan.seed}. Ctrl-C ends the run and heals the cluster.")
    outcome = asyncio.run(Run(ask, plan, say).run(rounds))
    outcome.marks = changes.marks(ask.home, outcome.began)
    return outcome


def _settings(args: Namespace) -> Settings:
    try:
        settings = (
            plans.settings_of(yaml_text.load(Path(args.plan).read_bytes())) if args.plan else Settings()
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


def _components(ask: Asker) -> dict[str, str]:
    rows = strikes.processes(ask.home)
    return {name: row["component"] for name, row in rows.items() if row["state"] != "stopped"}


def _preview(args: Namespace, plan: Plan, rounds: Schedule) -> int:
    """As many as would come if the cluster recovered at once."""
    shown, at_s = [], 0.0
    for planned in rounds:
        shown.append([str(each) for each in planned])
        at_s += max(each.after_s + each.for_s for each in planned) + plan.rest_s
        if at_s >= plan.seconds:
            break
    lines = [f"round {number}: {'; '.join(each)}" for number, each in enumerate(shown, 1)]
    _print(args, {"seed": plan.seed, "rounds": shown}, [f"The seed is {plan.seed}.", *lines])
    return 0


# ---- single faults


def _inject(args: Namespace) -> int:
    """A component means all its processes, as for `balsa kill`, and no limit applies."""
    entry = plans.entry(args.words if args.words[1:] else words.split(args.words[0]), default_for="1m")
    if not entry.target:
        raise BadPlan(f"name what {entry.kind} is to strike: a process, a component or all")
    ask, rng = Asker(*specs.existing()), random.SystemRandom()
    names = [] if entry.kind == POD_KILL else schedule.candidates(entry, _components(ask))
    rng.shuffle(names)
    strike = schedule.drawn(entry, [] if entry.leader else sorted(names[: entry.count]), rng)
    lease, struck = strikes.land(ask, strike, args.holder)
    lasting = f" for {strike.for_s:g} s; `balsa chaos heal {lease}` ends it sooner" if lease else ""
    _print(args, {"id": lease, "struck": struck}, [as_typed(f"{strike.fault} {', '.join(struck)}{lasting}")])
    return 0


def _list(args: Namespace) -> int:
    answer = control.call(specs.existing()[0], {"op": "faults"})
    lines = [f"{each['id']}: {_named(each)}, for {each['left_s']:.0f} s more" for each in answer["faults"]]
    _print(args, answer, lines or ["no fault is in force"])
    return 0


def _heal(args: Namespace) -> int:
    answer = control.call(specs.existing()[0], {"op": "heal", **({"ids": args.ids} if args.ids else {})})
    lines = [f"healed {_named(each)}" for each in answer["faults"]]
    _print(args, answer, lines or [f"no {'such ' * bool(args.ids)}fault is in force"])
    return 0


def _named(lease: dict[str, Any]) -> str:
    return f"{lease['fault']} {', '.join(lease['processes'])}"


def _print(args: Namespace, document: dict[str, Any], lines: list[str]) -> None:
    if args.output == "json":
        lines = [orjson.dumps(document, option=orjson.OPT_INDENT_2 | orjson.OPT_NON_STR_KEYS).decode()]
    print(*lines, sep="\n")
