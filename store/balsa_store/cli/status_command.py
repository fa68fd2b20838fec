"""`balsa store status`: every member as it sees itself, as `etcdctl endpoint status` shows it, and its name.

A member that does not answer is named on standard error, and the exit code is 1; the others are shown. The
leader's name goes to standard error too. Each member is asked by itself and at once, so that silent ones use up
none of its time, and nothing needs a quorum.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import ssl
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial

from balsa_base.program import output
from balsa_base.program.flags import RedactingParser
from balsa_base.program.overload import stretched
from balsa_base.program.process import FatalError
from balsa_certs.errors import CertsError
from balsa_store import alarms
from balsa_store.cli import credentials
from balsa_store.client import MemberInfo, StatusResponse, StoreClient, StoreError, etcdctl_flags
from balsa_store.client.login import Login

COLUMNS = (
    *("ENDPOINT", "ID", "VERSION", "DB SIZE", "IS LEADER", "IS LEARNER"),
    *("RAFT TERM", "RAFT INDEX", "RAFT APPLIED INDEX", "ERRORS"),
)
_TIMEOUT_S = 2.0  # for each member, and longer on a busy machine
UNITS = ("B", "kB", "MB", "GB", "TB")

_TEXT = """\
Show every member of a store, in the form of `etcdctl endpoint status`. Members that do not answer are named on
standard error, and the exit status is 1 then."""


def main(argv: list[str]) -> int:
    args = _parser().parse_args(argv)
    try:
        return asyncio.run(_run(args))
    except (StoreError, FatalError, CertsError, ValueError) as error:
        print(f"error: {error}", file=sys.stderr)
        return 1


def _parser() -> argparse.ArgumentParser:
    parser = RedactingParser(prog="balsa store status", description=_TEXT)
    credentials.add_flags(parser)
    parser.add_argument("--user", default="", metavar="NAME[:PASSWORD]", help="log in as this user")
    parser.add_argument("--password", default="", help="password of that user")
    etcdctl_flags.add(parser, _TIMEOUT_S)
    parser.add_argument("--no-cluster", action="store_true", help="ask only the members in --endpoints")
    output.add_flag(parser, "table")
    return parser


@dataclass(slots=True)
class Found:
    url: str
    status: StatusResponse | None = None
    failure: str = ""
    members: Sequence[MemberInfo] = ()  # the members that this one knows


async def _run(args: argparse.Namespace) -> int:
    found = await _survey(args)
    members = [member for each in found for member in each.members]
    names = {each.id: each.name for each in members}
    at_url = {url: each.name for each in members for url in each.client_urls}
    silent = [each for each in found if each.status is None]
    for each in silent:
        who = f"{at_url[each.url]} at " if each.url in at_url else ""
        print(
            f"{who}{each.url} does not answer: {each.failure.removeprefix(f'{each.url}: ')}", file=sys.stderr
        )
    answered = [(each.url, each.status) for each in found if each.status is not None]
    if args.output in output.FOR_PROGRAMS:
        output.print_document([_document(*each) for each in answered], args.output, is_record=True)
    else:
        rows = [[*_row(url, status), names.get(status.member_id, "")] for url, status in answered]
        # NAME comes last, so that the other columns stay where etcdctl has them.
        print(table((*COLUMNS, "NAME"), rows), flush=True)
        term, leader = max(((each.raft_term, each.leader) for _, each in answered), default=(0, 0))
        if leader in names and all(at_url.get(each.url) != names[leader] for each in silent):
            print(f"{names[leader]} leads in term {term}", file=sys.stderr)
    for alarm in sorted({error for _, status in answered for error in status.errors}):
        if meaning := alarms.explained(alarm, names) or alarms.remedy(alarm):
            print(meaning, file=sys.stderr)
    return int(len(answered) < len(found))


async def _survey(args: argparse.Namespace) -> list[Found]:
    """Fetch the status of the given endpoints, and then of all members that they list.
    Raises FatalError, CertsError, ValueError."""
    if not (given := credentials.endpoints(args)):
        raise FatalError("--endpoints names no member")
    is_plain = not args.cacert and all(url.startswith("http://") for url in given)
    timeout_s = stretched(max(args.command_timeout, args.dial_timeout))
    query = partial(_ask, None if is_plain else credentials.context(args), _login(args), timeout_s)
    found = {each.url: each for each in await asyncio.gather(*map(query, given))}
    named = [url for member in max(found.values(), key=_progress).members for url in member.client_urls]
    if args.no_cluster or not named:
        return list(found.values())
    others = await asyncio.gather(*(query(url) for url in named if url not in found))
    found |= {each.url: each for each in others}
    return [found[url] for url in named]


def _progress(found: Found) -> int:
    """Return a member's applied index, or -1 if it gave no status or member list. This ranks the lists, since a
    member that was cut off may know an older one.
    """
    return found.status.raft_applied_index if found.status and found.members else -1


def _login(args: argparse.Namespace) -> Login | None:
    """Return the login that is used if a member refuses. A variable never causes a prompt. Raises ValueError."""
    password = args.password or os.environ.get("ETCDCTL_PASSWORD", "")
    exported = os.environ.get("ETCDCTL_USER", "")
    user = args.user or (exported if password or ":" in exported else "")
    return Login.from_flags(user, password) if user else None


async def _ask(tls: ssl.SSLContext | None, login: Login | None, timeout_s: float, url: str) -> Found:
    found = Found(url)
    async with StoreClient([url], tls, timeout_s, login=login) as client:
        try:
            found.status = await client.status(url, timeout_s)
            found.members = await client.members(url)
        except StoreError as error:
            found.failure = str(error)
    return found


def _row(url: str, status: StatusResponse) -> list[str]:
    return [
        url,
        f"{status.member_id:x}",
        status.version,
        size(status.db_size_bytes),
        str(status.leader == status.member_id).lower(),
        str(status.is_learner).lower(),
        str(status.raft_term),
        str(status.raft_index),
        str(status.raft_applied_index),
        ", ".join(status.errors),
    ]


def _document(url: str, status: StatusResponse) -> dict[str, object]:
    """Return a member's status as the JSON document that `etcdctl endpoint status` prints."""
    return {
        "Endpoint": url,
        "Status": {
            "header": {
                "cluster_id": status.cluster_id,
                "member_id": status.member_id,
                "revision": status.revision,
                "raft_term": status.raft_term,
            },
            "version": status.version,
            "dbSize": status.db_size_bytes,
            "leader": status.leader,
            "raftIndex": status.raft_index,
            "raftTerm": status.raft_term,
            "raftAppliedIndex": status.raft_applied_index,
            "dbSizeInUse": status.db_size_in_use_bytes,
            **({"isLearner": True} if status.is_learner else {}),
            **({"errors": status.errors} if status.errors else {}),
        },
    }


def size(size_bytes: int) -> str:
    """Format a size in decimal units, such as 9 B, 1.2 kB or 12 kB."""
    value, unit = float(size_bytes), 0
    while value >= 1000 and unit < len(UNITS) - 1:
        value, unit = value / 1000, unit + 1
    value = int(value * 10 + 0.5) / 10
    return f"{value:.1f} {UNITS[unit]}" if value < 10 and unit else f"{value:.0f} {UNITS[unit]}"


def table(head: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    widths = [max(len(row[at]) for row in (head, *rows)) for at in range(len(head))]
    rule = "+" + "+".join("-" * (width + 2) for width in widths) + "+"
    lines = [rule, _line([_centred(*each) for each in zip(head, widths, strict=True)]), rule]
    lines += [_line([text.rjust(width) for text, width in zip(row, widths, strict=True)]) for row in rows]
    return "\n".join([*lines, rule])


def _line(cells: Sequence[str]) -> str:
    return "| " + " | ".join(cells) + " |"


def _centred(text: str, width: int) -> str:
    left = (width - len(text)) // 2
    return " " * left + text + " " * (width - len(text) - left)
