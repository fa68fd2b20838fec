"""Runs `balsa chaos --app` on publicly reported bugs, and on the releases that fixed them.

The exit status is 1 after a false ✓, a ✗ that no confirmed bug explains, or a run without a report. With
`--confirm`, it is 1 unless real etcd shows each bug in its buggy release, and not in its fixed release.
"""

import argparse
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import msgspec

from tests.examples.reported_bugs import entries, lab, programs, scores
from tests.examples.reported_bugs.entries import HERE, Entry
from tests.examples.reported_bugs.scores import Report, Score

ROOT = HERE.parents[2]
MAX_RUN_S = 1800
# A run has only a loopback interface, and all its processes end with its PID namespace.
_ISOLATED = [
    *("unshare", "--net", "--pid", "--mount-proc", "--kill-child"),
    *(() if os.geteuid() == 0 else ("--map-root-user",)),
    *("bash", "-c", 'ip link set lo up && "$@"; exit', "-"),
    *("timeout", "--signal=INT", "--kill-after=30", str(MAX_RUN_S)),
]


@dataclass(frozen=True)
class Trial:
    entry: Entry
    release: str
    seed: int

    def run(self, output: Path) -> Report | None:
        folder = output / self.entry.name / f"{self.release}-seed-{self.seed}"
        app = shlex.quote(str(programs.build(self.entry, self.release)))
        command = [sys.executable, "-P", "-m", "balsa_cluster", "chaos", "--app", app, *self.entry.flags]
        command += ["--seed", str(self.seed), "--report", str(folder / "report.html"), "-o", "json"]
        if self.entry.command:
            command += ["--", *self.entry.command]
        _run_isolated(command, self.entry.folder, folder, "report.json")
        try:
            return msgspec.json.decode((folder / "report.json").read_bytes(), type=Report)
        except msgspec.DecodeError:
            return None


@dataclass(frozen=True)
class Confirmation:
    entry: Entry
    release: str
    function: str
    expected: lab.Finding

    def run(self, output: Path) -> bool:
        folder = output / self.entry.name / f"{self.release}-{self.function}"
        program = programs.build(self.entry, self.release)
        arguments = [self.entry.folder / "confirm.py", self.function, program, folder]
        status = _run_isolated(
            [sys.executable, "-m", lab.__name__, *map(str, arguments)], ROOT, folder, "steps.txt"
        )
        is_right = status == self.expected
        finding = lab.Finding(status).name.lower() if status in lab.Finding else "undecided"
        remark = "" if is_right else f"  WRONG, see {folder}"
        print(f"{self.entry.name} {self.release}, {self.function}: {finding}{remark}", flush=True)
        return is_right


def _run_isolated(command: list[str], directory: Path, folder: Path, output_name: str) -> int:
    """Run a command in namespaces of its own, keep its output in `folder`, and return its exit status."""
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    with (
        tempfile.TemporaryDirectory(prefix="bug-") as scratch,
        (folder / output_name).open("w") as output,
        (folder / "log.txt").open("w") as log,
    ):
        programs.link_etcd(Path(scratch, "bin"))
        environment = {name: value for name, value in os.environ.items() if not _is_withheld(name)}
        environment["PATH"] = f"{scratch}/bin:{HERE / 'smoke'}:{os.environ['PATH']}:/usr/sbin"
        environment |= {"SCRATCH": scratch, "TMPDIR": scratch, "BALSA_OFFLINE": "1"}
        return subprocess.call(
            [*_ISOLATED, *command],
            cwd=directory,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=log,
        )


def _is_withheld(variable: str) -> bool:
    return variable.startswith("ETCD") or variable.lower().endswith("_proxy")


def _build(chosen: list[Entry]) -> None:
    with tempfile.TemporaryDirectory() as scratch:
        programs.link_etcd(
            Path(scratch)
        )  # If etcd has to be compiled, that happens before the parallel runs.
    for entry in chosen:
        for release in entry.releases:
            try:
                programs.build(entry, release)
            except subprocess.CalledProcessError as error:
                sys.exit(f"{error.stdout}\n{entry.name} does not build with {release}")


def _confirm(chosen: list[Entry], pool: ThreadPoolExecutor, output: Path) -> bool:
    runs = []
    for entry in chosen:
        runs.append(Confirmation(entry, entry.buggy, "shows_bug", lab.Finding.SHOWN))
        if entry.fixed is not None:
            runs.append(Confirmation(entry, entry.fixed, "shows_bug", lab.Finding.ABSENT))
        for bug in entry.other_bugs:
            runs += [
                Confirmation(entry, release, bug.confirmed_by, lab.Finding.SHOWN) for release in bug.releases
            ]
    results = list(pool.map(lambda run: run.run(output), runs))
    return all(results)


def _try(chosen: list[Entry], seeds: list[int], pool: ThreadPoolExecutor, output: Path) -> bool:
    trials = [Trial(entry, release, seed) for entry in chosen for seed in seeds for release in entry.releases]
    width = max(len(entry.name) for entry in chosen)
    row = f"{{:{width}}}  {{:>4}}  {{:16}}  {{:9}}  {{:14}}  {{:14}}  {{}}".format
    print(
        row("ENTRY", "SEED", "RELEASE", "RESULT", "✗ THIS BUG", "✗ OTHER BUGS", "✗ UNCONFIRMED"), flush=True
    )
    totals: Counter[tuple[int, Score]] = Counter()
    is_right = True
    for trial, report in zip(trials, pool.map(lambda trial: trial.run(output), trials), strict=True):
        failures = scores.failures(trial.entry, trial.release, report or Report([]))
        if trial.release == trial.entry.buggy:
            score = scores.score(trial.entry, report)
            totals[trial.seed, score] += 1
            result = score.value
            is_right &= score is not Score.FALSE_PASS
        else:
            result = Score.NO_REPORT.value if report is None else "FALSE ✗" if failures.this_bug else "fixed"
            is_right &= not failures.this_bug
        is_right &= report is not None and not failures.unconfirmed
        kinds = map(_kinds, (failures.this_bug, failures.other_bugs, failures.unconfirmed))
        print(row(trial.entry.name, trial.seed, trial.release[:16], result, *kinds), flush=True)
    print()
    for seed in seeds:
        print(f"Seed {seed}:", ", ".join(f"{totals[seed, score]} {score.value}" for score in Score))
    print(f"The logs and reports are in {output}.")
    return is_right


def _kinds(verdicts: list[scores.Verdict]) -> str:
    return ",".join(sorted({verdict.kind or "no fault" for verdict in verdicts})) or "-"


def _seeds(text: str) -> list[int]:
    return [int(seed) for seed in text.split(",")]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", choices=entries.names(), metavar="ENTRY", help="default: all")
    parser.add_argument("--seeds", type=_seeds, default=[1], help="such as 1,2,3 (default: 1)")
    parser.add_argument("--jobs", type=int, default=6, help="runs at the same time (default: 6)")
    parser.add_argument(
        "--output", type=Path, default=ROOT / "build" / "reported-bugs", help="folder for the logs"
    )
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--confirm", action="store_true", help="show the bugs on real etcd, without Balsa")
    mode.add_argument("--build-only", action="store_true", help="only install the libraries and compile")
    args = parser.parse_args()
    chosen = [entries.load(name) for name in args.names or entries.names()]
    _build(chosen)
    if args.build_only:
        return 0
    output = args.output.resolve()
    pool = ThreadPoolExecutor(args.jobs)
    try:
        is_right = _confirm(chosen, pool, output) if args.confirm else _try(chosen, args.seeds, pool, output)
    finally:
        pool.shutdown(cancel_futures=True)
    return 0 if is_right else 1


if __name__ == "__main__":
    sys.exit(main())
