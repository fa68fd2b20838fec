"""What `balsa chaos` prints, and the files that it writes: the report, JUnit's XML and the store's history."""

from __future__ import annotations

import dataclasses
import re
import sys
from argparse import Namespace
from contextlib import suppress
from pathlib import Path

from balsa_base.program import output
from balsa_launcher.client import ClusterClient
from balsa_launcher.errors import ClusterError
from balsa_tools.chaos.consistency import records, summary
from balsa_tools.chaos.results import elections, junit, report
from balsa_tools.chaos.results.outcome import Outcome
from balsa_tools.chaos.syntax.planned import Plan
from balsa_tools.chaos.syntax.words import BadPlan
from balsa_tools.commands.hints import say
from balsa_tools.evidence.mask import BY_SYNTAX
from balsa_tools.evidence.masked_result import masked
from balsa_tools.report import files


class Results:
    def __init__(self, args: Namespace, client: ClusterClient, plan: Plan) -> None:
        """Choose the files before anything is broken. Raises BadPlan."""
        self.args, self._home = args, client.home
        if args.history and (not plan.store_clients or client.spec.etcd_servers):
            raise BadPlan("--history needs Balsa's own store, and --store-clients above 0")
        self._report = _choose_path(args.report or "report.html", files.REPORT_MARK, "--report")
        self._junit = _choose_path(args.junit, junit.MARK, "--junit") if args.junit else None
        self.history = _choose_path(args.history, records.FILE_MARK, "--history") if args.history else None
        if self.history is not None:
            files.write(self.history, b"")

    def say(self, line: str) -> None:
        """Print a masked line at once, also into a pipe."""
        with suppress(BrokenPipeError):  # the report is still worth writing
            say(
                BY_SYNTAX(line),
                file=sys.stderr if self.args.output in output.FOR_PROGRAMS else sys.stdout,
                flush=True,
            )

    def finish(self, outcome: Outcome, lines: list[str], has_report: bool = True) -> int:
        """Write the files, print the lines and what they leave out of the outcome, and return the exit status."""
        outcome.elections = elections.during(self._home, outcome.began, outcome.seconds)
        outcome.first_term = elections.before(self._home, outcome.began)
        outcome = masked(outcome, BY_SYNTAX)
        if has_report:
            files.write(self._report, report.page(outcome))
        if self._junit:
            files.write(self._junit, junit.document(outcome))
        reported = {summary.sentence(each) for each in outcome.evidence}
        places = {"report": has_report and self._report, "history": self.history, "replay": outcome.replay}
        lines = [*map(BY_SYNTAX, lines), *(each for each in outcome.findings() if each not in reported)]
        lines += [f"{name}: {place}" for name, place in places.items() if place]
        document = {
            "status": outcome.status,
            "report": str(places["report"] or ""),
            **dataclasses.asdict(outcome),
        }
        print_result(self.args, document, lines)
        return outcome.status


def print_result(args: Namespace, document: object, lines: list[str]) -> None:
    if args.output in output.FOR_PROGRAMS:
        output.print_document(document, args.output)
    else:
        say(*lines, sep="\n")


def _choose_path(name: str, mark: re.Pattern[bytes], flag: str) -> Path:
    wanted = Path(name)
    try:
        path = files.place(wanted, mark)
    except ClusterError as error:
        raise BadPlan(f"the report cannot be written to {wanted}; {flag} FILE names another place") from error
    if why := files.kept(wanted, path):
        say(why, file=sys.stderr)
    return path
