"""What a person types for a moment.

-10m  -1h30m  -2d                 so long ago; the minus may be left out
14:05  14:05:30                   today, or yesterday where that is still to come
2026-12-21 14:05:30               this machine's time; with T in the middle, and Z or +01:00 for another zone
rev:8123                          after the change with this resourceVersion
"""

from __future__ import annotations

import re
from datetime import datetime, timedelta

from cluster.errors import ClusterError

REVISION = "rev:"
_UNITS = {"d": "days", "h": "hours", "m": "minutes", "s": "seconds"}
_AGO = re.compile(r"-?(?:\d+[dhms])+")
_CLOCK = re.compile(r"\d{1,2}:\d{2}(?::\d{2})?")
FORMS = "-10m, 14:05:30, 2026-12-21T14:05:30 or rev:8123"


def parse(text: str, now: datetime) -> dict[str, int]:
    """`revision` or `time_ms`. `now` has a time zone. Raises ClusterError."""
    if text.startswith(REVISION):
        number = text.removeprefix(REVISION)
        if number.isascii() and number.isdigit() and len(number) < 19:
            return {"revision": int(number)}
        raise _wrong(text)
    moment = _moment(text, now)
    if moment > now:
        raise ClusterError(f"{text} is still to come")
    return {"time_ms": _last_ms(moment, text)}


def _moment(text: str, now: datetime) -> datetime:
    try:
        if _AGO.fullmatch(text):
            parts = re.findall(r"(\d+)([dhms])", text)
            return now - sum((timedelta(**{_UNITS[unit]: int(n)}) for n, unit in parts), timedelta())
        if _CLOCK.fullmatch(text):
            hour, minute, second = (*map(int, text.split(":")), 0)[:3]
            today = now.replace(hour=hour, minute=minute, second=second, microsecond=0)
            return today if today <= now else today - timedelta(days=1)
        found = datetime.fromisoformat(text)
    except (ValueError, OverflowError) as error:
        raise _wrong(text) from error
    return found if found.tzinfo is not None else found.replace(tzinfo=now.tzinfo)


def _last_ms(moment: datetime, text: str) -> int:
    """What was typed in seconds means all of the second."""
    milliseconds = int(moment.timestamp() * 1000)
    return milliseconds if _AGO.fullmatch(text) or moment.microsecond else milliseconds + 999


def _wrong(text: str) -> ClusterError:
    return ClusterError(f"{text!r} is not a moment; examples: {FORMS}")
