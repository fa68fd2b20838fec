"""`balsa store endpoint status` and `health`. Each asks every endpoint, and exits with 1 if one of them fails."""

from __future__ import annotations

import asyncio
import sys
import time
from argparse import Namespace
from contextlib import suppress
from typing import NamedTuple

from balsa_launcher.errors import ClusterError
from balsa_store.client import StoreClient, StoreError
from balsa_store.client.errors import PermissionDenied
from balsa_store.client.types import StatusResponse
from balsa_tools.commands.hints import say
from balsa_tools.commands.store.connection import Target
from balsa_tools.commands.store.guard import Guard
from balsa_tools.commands.store.output import filled, show_rows

_STATUS_COLUMNS = (
    *("ENDPOINT", "ID", "VERSION", "STORAGE VERSION", "DB SIZE", "IN USE", "PERCENTAGE NOT IN USE", "QUOTA"),
    *("IS LEADER", "IS LEARNER", "RAFT TERM", "RAFT INDEX", "RAFT APPLIED INDEX", "ERRORS"),
    *("DOWNGRADE TARGET VERSION", "DOWNGRADE ENABLED"),
)
_UNITS = ("B", "kB", "MB", "GB", "TB", "PB", "EB")


class _Health(NamedTuple):
    endpoint: str
    health: bool
    took: str
    error: str


async def status(store: StoreClient, args: Namespace, _: Guard) -> int:
    urls = await _urls(store, args)
    statuses = await asyncio.gather(*(_status(args.target, url) for url in urls))
    answered = [(name, found) for name, found in zip(urls.values(), statuses, strict=True) if found]
    documents = [{"Endpoint": name, "Status": _document(found)} for name, found in answered]
    show_rows(args, documents or None, _STATUS_COLUMNS, [[name, *_row(found)] for name, found in answered])
    return int(len(answered) < len(urls))


async def health(store: StoreClient, args: Namespace, _: Guard) -> None:
    urls = await _urls(store, args)
    results = await asyncio.gather(*(_health(args.target, url, name) for url, name in urls.items()))
    if args.write_out == "simple":
        for result in results:
            _print_health(result)
    else:
        documents = [
            {key: value for key, value in result._asdict().items() if value != ""} for result in results
        ]
        show_rows(args, documents, [name.upper() for name in _Health._fields], results)
    if not all(result.health for result in results):
        raise ClusterError("unhealthy cluster")


async def _urls(store: StoreClient, args: Namespace) -> dict[str, str]:
    """Return the URLs to ask, each with the spelling that is to be printed."""
    if args.cluster:
        return {url: url for member in await store.members(needs_leader=False) for url in member.client_urls}
    return {url: args.target.spellings.get(url, url) for url in store.endpoints}


async def _status(target: Target, url: str) -> StatusResponse | None:
    try:
        async with target.client(url) as store:
            return await store.status(timeout_s=target.timeout_s)
    except StoreError as error:
        say(f"Failed to get the status of endpoint {url} ({error})", file=sys.stderr)
        return None


async def _health(target: Target, url: str, name: str) -> _Health:
    began_s = time.monotonic()
    try:
        async with target.client(url) as store:
            with suppress(PermissionDenied):  # The list of alarms needs a quorum too.
                await store.range(b"health")
            kinds = "".join(f"{alarm.kind} " for alarm in await store.alarms())
        problem = f"Active Alarm(s): {kinds}" if kinds else ""
    except StoreError as error:
        problem = str(error)
    return _Health(name, not problem, f"{(time.monotonic() - began_s) * 1000:.3f}ms", problem)


def _print_health(result: _Health) -> None:
    if result.health:
        print(
            f"{result.endpoint} is healthy: successfully committed proposal: took = {result.took}", flush=True
        )
    else:
        say(f"{result.endpoint} is unhealthy: failed to commit proposal: {result.error}", file=sys.stderr)


def _document(found: StatusResponse) -> dict[str, object]:
    header = filled(
        cluster_id=found.cluster_id,
        member_id=found.member_id,
        revision=found.revision,
        raft_term=found.raft_term,
    )
    document = filled(
        header=header,
        version=found.version,
        dbSize=found.db_size_bytes,
        leader=found.leader,
        raftIndex=found.raft_index,
        raftTerm=found.raft_term,
        raftAppliedIndex=found.raft_applied_index,
        errors=found.errors,
        dbSizeInUse=found.db_size_in_use_bytes,
        isLearner=found.is_learner,
        storageVersion=found.storage_version,
        dbSizeQuota=found.quota_bytes,
    )
    return document | {
        "downgradeInfo": filled(enabled=bool(found.downgrade_target), targetVersion=found.downgrade_target)
    }


def _row(found: StatusResponse) -> list[object]:
    size, used = found.db_size_bytes, found.db_size_in_use_bytes
    return [
        *(f"{found.member_id:x}", found.version, found.storage_version),
        *(_size(size), _size(used), f"{100 - used * 100 // size if size else 0}%", _size(found.quota_bytes)),
        *(found.leader == found.member_id, found.is_learner),
        *(found.raft_term, found.raft_index, found.raft_applied_index, ", ".join(found.errors)),
        *(found.downgrade_target, bool(found.downgrade_target)),
    ]


def _size(size_bytes: int) -> str:
    power = (len(str(abs(size_bytes))) - 1) // 3
    amount = round(size_bytes / 1000**power, 1)
    return f"{amount:.{1 if power and amount < 10 else 0}f} {_UNITS[power]}"
