"""The sign and the colour of a verdict in HTML. Pure."""

from balsa_tools.chaos.results.verdicts import FAILED, HELD, Verdict
from balsa_tools.report import page
from balsa_tools.report.markup import Markup, tag

_TONES = {FAILED: page.BAD, HELD: page.GOOD}


def signed(verdict: Verdict, text: str) -> Markup:
    return tag("b", f"{verdict.result.sign} {text}", class_=_TONES.get(verdict.result, page.WARNING))
