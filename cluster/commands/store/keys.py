"""`balsa store put`, `get`, `del` and `watch`. Each raises StoreError and ClusterError."""

from __future__ import annotations

from argparse import Namespace

from cluster.commands.store.guard import ALL_FOLLOWING, Guard
from cluster.commands.store.output import answer, filled, pairs, show
from store.client import StoreClient, prefix_end


async def put(store: StoreClient, args: Namespace, guard: Guard) -> None:
    guard.check(args.key)
    done = await store.put(
        args.key, args.value or b"", args.lease, args.prev_kv, args.ignore_value, args.ignore_lease
    )
    show(args, answer(done.revision, prev_kv=done.prev_kv), ["OK", *pairs(done.prev_kv)])


async def get(store: StoreClient, args: Namespace, _: Guard) -> None:
    found = await store.range(
        *_range(args),
        limit=args.limit,
        revision=args.rev,
        sort_order=args.order or "NONE",
        sort_target="MOD" if args.sort_by == "MODIFY" else args.sort_by,
        serializable=args.consistency == "s",
        keys_only=args.keys_only,
        count_only=args.count_only,
    )
    lines = [each.value for each in found.kvs] if args.print_value_only else pairs(*found.kvs)
    document = answer(found.revision, kvs=found.kvs, more=found.more, count=found.count)
    show(args, document, [str(found.count)] if args.count_only else lines)


async def delete(store: StoreClient, args: Namespace, guard: Guard) -> None:
    guard.check(*_range(args))
    done = await store.delete_range(*_range(args), args.prev_kv)
    document = answer(done.revision, deleted=done.deleted, prev_kvs=done.prev_kvs)
    show(args, document, [str(done.deleted), *pairs(*done.prev_kvs)])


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
        fixed = {"CompactRevision": 0, "Canceled": False, "Created": False}
        show(args, {"Header": {"revision": batch.revision}, "Events": events, **fixed}, lines)


def _range(args: Namespace) -> tuple[bytes, bytes]:
    if args.prefix or args.from_key:
        return args.key or b"\0", prefix_end(args.key) if args.prefix else ALL_FOLLOWING
    return args.key, args.range_end or b""
