"""Formats a change of the journal for `balsa history`.

14:05:30  deployment controller: update status  (rev 8123)
          status.readyReplicas: 2 → 3
          because replicasets/web-7c9f was changed (rev 8121, by replicaset controller)
"""

import time
from collections.abc import Iterable
from datetime import UTC, datetime
from itertools import zip_longest
from typing import Any

import orjson

from balsa_control_plane.journal import Change, Difference, Kind, Reference
from balsa_control_plane.journal.format import UNDATED
from balsa_tools import object_names
from balsa_tools.past import change_filter

MAX_DIFFERENCES = 12
MAX_VALUE_CHARS = 60
INDENT = " " * 10
SERVICE_ACCOUNT = "system:serviceaccount:"
# These fields of conditions only repeat the time of the change.
_STAMPS = ("].lastTransitionTime", "].lastUpdateTime")
_PAST = {Kind.ADDED: "created", Kind.MODIFIED: "changed", Kind.DELETED: "deleted"}


def lines(change: Change, cause: Change | None, with_object: bool = False, with_status: bool = True) -> str:
    """Format one change of an object as the lines that `balsa history` prints. `cause` is the change that its
    author reacted to, if the journal has it."""
    day = (
        "" if _is_today(change.time_ms) else time.strftime("%Y-%m-%d ", time.localtime(change.time_ms / 1000))
    )
    clock = time.strftime("%H:%M:%S", time.localtime(change.time_ms / 1000))
    what = f"{named(change.object)}  " if with_object else ""
    head = f"{day}{clock}  {what}{title(change)}  (rev {change.revision})"
    return f"\n{INDENT}".join(map(printable, [head, *details(change, cause, with_status)]))


def named(obj: Reference) -> str:
    """Format an object's reference as commands take it: RESOURCE/NAME, with `-n NAMESPACE` if it has one."""
    return f"{obj.resource}/{obj.name}" + (f" -n {obj.namespace}" if obj.namespace else "")


def elsewhere(obj: Reference, known: Iterable[Reference]) -> str:
    """Return a clause that names other namespaces with an object of this kind and name, or ""."""
    others = {
        reference.namespace for reference in known if reference._replace(namespace=obj.namespace) == obj
    }
    return object_names.elsewhere(others - {obj.namespace})


def title(change: Change) -> str:
    return f"{who(change)}: {change.verb or _PAST[change.kind]}"


def details(change: Change, cause: Change | None, with_status: bool = True) -> list[str]:
    """Return the lines below a change's title: what has changed, and what caused it."""
    found = []
    if change.agent == UNDATED:
        found.append("its true time is not known: the journal was not being written")
    if change.kind == Kind.DELETED:  # this includes a patch that removes the last finalizer
        found.append("the object is gone")
    wanted = change_filter.differences(change, with_status)
    differences = [difference for difference in wanted if not difference.path.endswith(_STAMPS)] or wanted
    found += [difference(change) for change in differences[:MAX_DIFFERENCES]]
    if len(differences) > MAX_DIFFERENCES:
        found.append(f"… and {len(differences) - MAX_DIFFERENCES} more")
    if cause is not None:
        what = f"{cause.object.resource}/{cause.object.name} was {_PAST[cause.kind]}"
        found.append(f"because {what} (rev {cause.revision}, by {who(cause)})")
    return found


def printable(line: str) -> str:
    """Escape control characters: what users have written into objects must not steer the terminal."""
    if line.isprintable():
        return line
    return "".join(character if character.isprintable() else repr(character)[1:-1] for character in line)


def who(change: Change) -> str:
    """Name the author of a change: the controller if it was one, and else the user and the program."""
    program, _, loop = change.agent.partition("/")
    if loop and program.endswith("controller-manager"):
        return f"{loop} controller"
    user = change.user.removeprefix(SERVICE_ACCOUNT)
    if not user:
        return "unknown author"
    return f"{user} ({program})" if program and program not in user else user


def difference(changed: Difference) -> str:
    """Describe the change of one field in one line."""
    if changed.before is None:
        return f"{changed.path}: {_shortened_value(changed.after)} (new)"
    if changed.after is None:
        return f"{changed.path}: {_shortened_value(changed.before)} (removed)"
    before = _value_as_text(changed.before)
    after = _value_as_text(changed.after)
    alike = next((at for at, (old, new) in enumerate(zip_longest(before, after)) if old != new), 0)
    # Cut a long common beginning, so that the difference shows.
    if alike > MAX_VALUE_CHARS // 2 and max(len(before), len(after)) > MAX_VALUE_CHARS:
        before, after = (f"…{text[alike - MAX_VALUE_CHARS // 3 :]}" for text in (before, after))
    return f"{changed.path}: {_shortened_value(before)} → {_shortened_value(after)}"


def _value_as_text(value: Any) -> str:
    return value if isinstance(value, str) and value else orjson.dumps(value, default=str).decode()


def _shortened_value(value: Any) -> str:
    text = _value_as_text(value)
    return text if len(text) <= MAX_VALUE_CHARS else f"{text[: MAX_VALUE_CHARS - 1]}…"


def _is_today(time_ms: int) -> bool:
    return time.localtime(time_ms / 1000)[:3] == time.localtime()[:3]


def local(time_ms: int) -> str:
    return time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(time_ms / 1000))


def rfc3339(time_ms: int) -> str:
    return (
        datetime.fromtimestamp(time_ms / 1000, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
    )
