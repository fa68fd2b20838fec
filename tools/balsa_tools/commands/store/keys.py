"""`balsa store put`, `get`, `del`, `watch` and `compact`. Each raises StoreError and ClusterError."""

from __future__ import annotations

import asyncio
import os
import subprocess
from argparse import Namespace
from collections.abc import Callable

from msgspec.structs import asdict

from balsa_launcher.errors import ClusterError
from balsa_store.client import StoreClient, prefix_end
from balsa_store.client import types as t
from balsa_tools.commands.store import go_strings
from balsa_tools.commands.store.guard import Guard
from balsa_tools.commands.store.output import answer, filled, pairs, show
from balsa_tools.store_clients.kubernetes_keys import ALL_FOLLOWING


async def put(store: StoreClient, args: Namespace, guard: Guard) -> None:
    check(operation := _put_operation(args), guard)
    show(args, *described(await store.put(**asdict(operation))))


async def get(store: StoreClient, args: Namespace, _: Guard) -> None:
    found = await store.range(**asdict(_get_operation(args)))
    document, lines = described(found)
    if args.print_value_only:
        lines = [pair.value for pair in found.kvs]
    show(args, document, [str(found.count)] if args.count_only else lines)


async def delete(store: StoreClient, args: Namespace, guard: Guard) -> None:
    check(operation := _delete_operation(args), guard)
    show(args, *described(await store.delete_range(**asdict(operation))))


async def compact(store: StoreClient, args: Namespace, _: Guard) -> None:
    await store.compact(args.revision, args.physical)
    print(f"compacted revision {args.revision}", flush=True)


async def watch(store: StoreClient, args: Namespace, _: Guard) -> None:
    async for batch in store.watch(*_range(args), args.rev, args.prev_kv):
        if not batch.events:
            continue
        events = [
            filled(type=int(each.type == "DELETE"), kv=each.kv, prev_kv=each.prev_kv) for each in batch.events
        ]
        lines: list[str | bytes] = []
        for each in batch.events:
            lines += [each.type, *pairs(each.prev_kv, each.kv)]
        fixed = {"CompactRevision": 0, "Canceled": False, "Created": False, "CancelReason": ""}
        show(args, {"Header": {"revision": batch.revision}, "Events": events, **fixed}, lines)
        for event in batch.events if args.command else ():
            await _run_for_event(args.command, batch.revision, event)


def check(operation: t.Operation, guard: Guard) -> None:
    """Raise ClusterError if the operation could change one of Kubernetes' keys."""
    if isinstance(operation, t.PutOp):
        guard.check(operation.key)
    elif isinstance(operation, t.DeleteOp):
        guard.check(operation.key, operation.range_end)


def described(response: t.Response) -> tuple[dict[str, object], list[str | bytes]]:
    """Return the JSON document and the lines with which etcdctl shows the response to a put, get or del."""
    match response:
        case t.PutResponse(revision, previous):
            return answer(revision, prev_kv=previous), ["OK", *pairs(previous)]
        case t.RangeResponse(revision, found, more, count):
            return answer(revision, kvs=found, more=more, count=count), [*pairs(*found)]
        case t.DeleteRangeResponse(revision, count, deleted):
            return answer(revision, deleted=count, prev_kvs=deleted), [str(count), *pairs(*deleted)]
    raise AssertionError("no command sends a nested transaction")


async def _run_for_event(command: list[str], revision: int, event: t.Event) -> None:
    variables = {
        "ETCD_WATCH_REVISION": str(revision),
        "ETCD_WATCH_EVENT_TYPE": f'"{event.type}"',
        "ETCD_WATCH_KEY": go_strings.quote(event.kv.key),
        "ETCD_WATCH_VALUE": go_strings.quote(event.kv.value),
    }
    process = await asyncio.create_subprocess_exec(
        *command, env=os.environ | variables, stdin=subprocess.DEVNULL, close_fds=False
    )
    if status := await process.wait():
        raise ClusterError(f"the watch ends, because {command[0]} has exited with status {status}")


def _put_operation(args: Namespace) -> t.PutOp:
    return t.PutOp(
        args.key, args.value or b"", args.lease, args.prev_kv, args.ignore_value, args.ignore_lease
    )


def _get_operation(args: Namespace) -> t.RangeOp:
    return t.RangeOp(
        *_range(args),
        limit=args.limit,
        revision=args.rev,
        sort_order=args.order or "NONE",
        sort_target="MOD" if args.sort_by == "MODIFY" else args.sort_by,
        serializable=args.consistency == "s",
        keys_only=args.keys_only,
        count_only=args.count_only,
        min_mod_revision=args.min_mod_rev,
        max_mod_revision=args.max_mod_rev,
        min_create_revision=args.min_create_rev,
        max_create_revision=args.max_create_rev,
    )


def _delete_operation(args: Namespace) -> t.DeleteOp:
    return t.DeleteOp(*_range(args), args.prev_kv)


OPERATIONS: dict[str, Callable[[Namespace], t.Operation]] = {
    "put": _put_operation,
    "get": _get_operation,
    "del": _delete_operation,
}


def _range(args: Namespace) -> tuple[bytes, bytes]:
    if args.prefix or args.from_key:
        return args.key or b"\0", prefix_end(args.key) if args.prefix else ALL_FOLLOWING
    return args.key, args.range_end or b""
