"""The verdict on one fault, and how a run's verdicts are printed. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from balsa_launcher.wording import counted
from balsa_tools.evidence.log_lines import shape

FAILED, UNPROVEN, TOLERATED, HELD = "failed", "unproven", "tolerated", "held"
SIGNS = {FAILED: "✗", UNPROVEN: "?", TOLERATED: "~", HELD: "✓"}  # the worst comes first


@dataclass(frozen=True, slots=True)
class Verdict:
    """What one round's fault did to the workload at which it was aimed."""

    fault: str
    result: str
    text: str
    label: str = ""  # what has happened, such as "db restarted", if the fault's kind does not say it
    workload: str = ""
    round: int = 0  # 0 if the fault was not injected
    evidence: tuple[str, ...] = ()  # what was seen to work
    requests: tuple[str, ...] = ()  # the first that failed
    is_warning: bool = False  # it is tolerated, and names a weakness
    seen: tuple[str, ...] = ()  # what was new in the namespace, if it did not hold

    @property
    def title(self) -> str:
        """Say what has happened."""
        return self.label or self.fault


def lines(verdicts: Sequence[Verdict]) -> list[str]:
    """Return a line with the worst verdict of each fault and workload, with what was seen and the first request
    that failed. Nothing is printed twice. The faults that held share the last line.
    """
    worst: dict[tuple[str, str], Verdict] = {}
    for each in sorted(verdicts, key=lambda each: (list(SIGNS).index(each.result), not each.is_warning)):
        worst.setdefault((each.title, each.workload), each)
    bad = [each for each in worst.values() if each.result != HELD]
    width = max((len(each.title) for each in bad), default=0)
    found, printed = [], dict[tuple[str, str], str]()
    for each in bad:
        others = {one.workload for one in verdicts if not each.label or one.label == each.label} - {""}
        name = each.workload.partition("/")[2] if len(others) > 1 else ""
        what, _, why = each.text.partition(": ")
        first = (
            printed.setdefault((each.workload, why), each.title)
            if why and each.result == FAILED
            else each.title
        )
        text = each.text if first == each.title else f"{what}, for the same reason as with {first}."
        found.append(f"  {SIGNS[each.result]} {each.title:<{width}}  {name and f'{name}: '}{text}")
        if first != each.title:
            continue
        news = (
            one
            for one in each.seen
            if printed.setdefault(("", shape(one.partition("): ")[2] or one)), each.title) == each.title
        )
        found += [f"{'':<{width + 6}}{one}" for one in news]
        found += [f"{'':<{width + 6}}first: {one}" for one in each.requests[:1] if each.result == FAILED]
    titles = dict.fromkeys(each.title for each in worst.values())
    held = [f"{SIGNS[HELD]} {each}" for each in titles if all(one.title != each for one in bad)]
    return [*found, f"  {'   '.join(held)}"] if held else found


def reservations(verdicts: Sequence[Verdict]) -> str:
    """Say in a clause why a run without a failure has not shown that everything holds, or return ""."""
    warnings = len({each.text for each in verdicts if each.is_warning})
    unproven = len({(each.title, each.workload) for each in verdicts if each.result == UNPROVEN})
    found = [f"there {'is' if warnings == 1 else 'are'} {counted(warnings, 'warning')}"] if warnings else []
    return " and ".join([*found, f"{counted(unproven, 'fault')} proved nothing"] if unproven else found)
