"""Run the gate, the full run, the long jobs, or the groups of tests that belong to a change."""

import argparse
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from fnmatch import fnmatch
from pathlib import Path

from tests.gate import jobs, lanes, report
from tests.gate.jobs import REPORTS, Job

_MOST_CORES = 4  # as in the Makefile


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.gate", description=__doc__)
    parser.add_argument("what", choices=("gate", "full", "long", "changed"))
    parser.add_argument(
        "paths", nargs="*", metavar="PATH", help="changed files or folders, in place of git's"
    )
    parser.add_argument(
        "--since", default="@{upstream}", metavar="COMMIT", help="default: the upstream branch"
    )
    parser.add_argument("--only", metavar="JOB,…", help="run only these jobs; a name may have a *")
    parser.add_argument("--list", action="store_true", help="print the names of the jobs, and run none")
    parser.add_argument(
        "--resume", action="store_true", help="leave out the jobs that this commit has passed"
    )
    args = parser.parse_intermixed_args()
    cores = min(len(os.sched_getaffinity(0)), _MOST_CORES)
    if args.what == "changed":
        if not (paths := _files_in(args.paths) if args.paths else _changed_since(args.since)):
            parser.error(
                f"no file is in {' '.join(args.paths)}"
                if args.paths
                else f"nothing has changed since {args.since}"
            )
        chosen = jobs.changed(cores, paths)
    elif args.paths:
        parser.error(f"to run single jobs, pass --only={','.join(args.paths)}")
    else:
        chosen = {"gate": jobs.gate, "full": jobs.full, "long": jobs.long}[args.what](cores)
    if args.only:
        patterns = args.only.split(",")
        for pattern in patterns:
            if not any(fnmatch(job.name, pattern) for job in chosen):
                parser.error(f"no job is called {pattern}; --list names them")
        chosen = [job for job in chosen if any(fnmatch(job.name, pattern) for pattern in patterns)]
    passed = _record_of(args.what) if args.resume else None
    if passed and passed.exists():
        chosen = [job for job in chosen if job.name not in passed.read_text().split()]
    if args.list:
        print(*(job.name for job in chosen), sep="\n")
        return 0
    if not (args.only or args.resume):
        shutil.rmtree(REPORTS, ignore_errors=True)
    if not chosen:
        print("every job has passed on this commit")
        return 0
    return _run(chosen, cores, passed)


def _record_of(what: str) -> Path:
    """Return the file that names the jobs which have passed on this commit."""
    if _git("status", "--porcelain"):
        sys.exit("--resume records results by commit, so commit your changes first")
    return REPORTS / f"passed-{what}-{_git('rev-parse', 'HEAD')[0]}.txt"


def _run(chosen: Sequence[Job], cores: int, passed: Path | None = None) -> int:
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    REPORTS.mkdir(parents=True, exist_ok=True)
    began_s = time.monotonic()
    results = []
    for result in lanes.run(chosen, cores):
        results.append(result)
        if result.status:
            _forget_passes(result.job)
        elif passed:
            with passed.open("a") as file:
                print(result.job.name, file=file)
        print(report.line(result), flush=True)
    report.write_durations(results)
    print(report.ending(results, time.monotonic() - began_s))
    return int(any(result.status for result in results))


def _forget_passes(job: Job) -> None:
    """Make the next `--resume` repeat a job that has passed once, and has now failed."""
    for record in REPORTS.glob("passed-*.txt"):
        record.write_text("".join(f"{name}\n" for name in record.read_text().split() if name != job.name))


def _changed_since(commit: str) -> list[str]:
    """List what differs from the last common ancestor, committed or not."""
    return [
        *_git("diff", "--name-only", "--no-renames", "--merge-base", commit),
        *_git("ls-files", "--others", "--exclude-standard"),
    ]


def _files_in(paths: Sequence[str]) -> list[str]:
    return _git("ls-files", "--cached", "--others", "--exclude-standard", "--", *paths)


def _git(*words: str) -> list[str]:
    done = subprocess.run(["git", *words], capture_output=True, text=True, check=False)
    if done.returncode:
        sys.exit(f"{done.stderr.strip()}\nName a commit with --since, or the changed folders.")
    return done.stdout.splitlines()


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit("interrupted")
