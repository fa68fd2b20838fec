"""What a judge concludes from the requests around one fault. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from balsa_store.client.request_record import Request
from balsa_store.client.request_text import printable
from balsa_tools.chaos.results.verdicts import FAILED, HELD, UNPROVEN

_MAX_SHOWN_CHARS = 60


@dataclass(frozen=True, slots=True)
class Judgement:
    """`text` continues a sentence. `advice` is the usual fix of a bug, or the check that would decide a doubt."""

    result: str
    text: str
    requests: Sequence[Request] = ()
    advice: str = ""


def bug(text: str, requests: Sequence[Request], fix: str) -> Judgement:
    return Judgement(FAILED, text, requests, f"fix: {fix}")


def doubt(text: str, check: str, requests: Sequence[Request] = ()) -> Judgement:
    return Judgement(UNPROVEN, text, requests, f"to decide: {check}")


def passed(text: str) -> Judgement:
    return Judgement(HELD, text)


def shown(data: bytes | None) -> str:
    """Render a key or a value for a terminal."""
    if data is None:
        return "nothing"
    text = printable(data)
    return text if len(text) <= _MAX_SHOWN_CHARS else f"{text[:_MAX_SHOWN_CHARS]}…"
