"""`balsa store lease` and `lock`. Each raises StoreError and ClusterError."""

from __future__ import annotations

import asyncio
import os
from argparse import Namespace
from contextlib import suppress

from cluster.commands.store.guard import Guard
from cluster.commands.store.output import answer, pairs, show
from cluster.errors import ClusterError
from store.client import KeyValue, LeaseNotFound, StoreClient, StoreError, Unavailable, lock_queue
from store.client.lease import RETRY_S, LeaseKeeper, now

_STOP_GRACE_S = 5.0  # between SIGTERM and SIGKILL, for a command that may no longer run


async def grant(store: StoreClient, args: Namespace, _: Guard) -> None:
    lease = await store.lease_grant(args.ttl)
    line = f"lease {lease.id:016x} granted with TTL({lease.ttl_s}s)"
    show(args, {"ID": lease.id, "TTL": lease.ttl_s, "Error": ""}, [line])


async def revoke(store: StoreClient, args: Namespace, guard: Guard) -> None:
    for key in (await store.lease_time_to_live(args.id, keys=True)).keys if guard.prefix else ():
        guard.check(key)
    await store.lease_revoke(args.id)
    show(args, {}, [f"lease {args.id:016x} revoked"])


async def time_to_live(store: StoreClient, args: Namespace, _: Guard) -> None:
    found = await store.lease_time_to_live(args.id, args.keys)
    text = f"granted with TTL({found.granted_ttl_s}s), remaining({found.ttl_s}s)"
    if args.keys:
        text += f", attached keys([{b' '.join(found.keys).decode(errors='surrogateescape')}])"
    document = {
        "id": args.id,
        "ttl": found.ttl_s,
        "granted-ttl": found.granted_ttl_s,
        "keys": found.keys or None,
    }
    show(args, document, [f"lease {args.id:016x} {text if found.granted_ttl_s else 'already expired'}"])


async def list_all(store: StoreClient, args: Namespace, _: Guard) -> None:
    ids = await store.leases()
    lines = [f"found {len(ids)} leases", *(f"{each:016x}" for each in ids)]
    show(args, {"leases": [{"id": each} for each in ids]}, lines)


async def keep_alive(store: StoreClient, args: Namespace, _: Guard) -> None:
    async def renew() -> int:
        ttl_s = await store.lease_keep_alive(args.id)
        show(args, {"ID": args.id, "TTL": ttl_s}, [f"lease {args.id:016x} keepalived with TTL({ttl_s})"])
        return ttl_s

    if args.once:
        await renew()
        return
    with suppress(LeaseNotFound):
        pause_s = await renew() / 3
        while True:  # a lease outlasts an outage, so only the store can say that it has ended
            await asyncio.sleep(pause_s)
            pause_s = RETRY_S
            with suppress(Unavailable):
                pause_s = await renew() / 3
    show(args, {"ID": args.id, "TTL": 0}, [f"lease {args.id:016x} expired or revoked."])


async def lock(store: StoreClient, args: Namespace, guard: Guard) -> int:
    """Wait for a lock, and hold it until Ctrl-C or the command's end. Return the command's exit status."""
    guard.check(args.lock + b"/")
    asked_at, lease = now(), await store.lease_grant(args.ttl)
    keeper = LeaseKeeper(store.lease_keep_alive, lease.id, lease.ttl_s, asked_at)
    try:
        own = await lock_queue.join(store, b"%s/%x" % (args.lock, lease.id), b"", lease.id)
        return await _hold(store, args, own, keeper)
    except asyncio.CancelledError:
        if args.command:
            raise
        return 0
    finally:
        await keeper.close()
        with suppress(StoreError):  # the lease then expires
            await store.lease_revoke(lease.id)


async def _hold(store: StoreClient, args: Namespace, own: KeyValue, keeper: LeaseKeeper) -> int:
    using = asyncio.create_task(_use_in_turn(store, args, own))
    tasks = [using, asyncio.create_task(keeper.lost.wait()), asyncio.create_task(_until_gone(store, own))]
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        status = using.result() if using.done() else None
        if status is None or not await lock_queue.if_queued(store, own.key, own.create_revision):
            raise ClusterError("the lock is lost: its lease has ended, or its key was deleted")
        return status
    finally:
        for each in tasks:
            each.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def _use_in_turn(store: StoreClient, args: Namespace, own: KeyValue) -> int | None:
    """Wait until the key is the first of its queue, and then use the lock. Return None if the key is gone."""
    before = lock_queue.predecessor(args.lock + b"/", own.create_revision)
    while True:
        with suppress(Unavailable):  # the lease's keeper bounds these retries
            if (found := await lock_queue.if_queued(store, own.key, own.create_revision, before)) is None:
                return None
            if not (ahead := lock_queue.keys_read(found)):
                break
            await lock_queue.deletion(store, ahead[0].key, found.revision)
    if args.command:
        return await _execute(
            args.command, ETCD_LOCK_KEY=os.fsdecode(own.key), ETCD_LOCK_REV=str(found.revision)
        )
    show(args, answer(found.revision, kvs=[own], count=1), pairs(own))
    return await asyncio.Future[int]()  # until it is cancelled


async def _until_gone(store: StoreClient, own: KeyValue) -> None:
    while True:
        with suppress(Unavailable):
            if (found := await lock_queue.if_queued(store, own.key, own.create_revision)) is None:
                return
            await lock_queue.deletion(store, own.key, found.revision)


async def _execute(command: list[str], **variables: str) -> int:
    process = await asyncio.create_subprocess_exec(*command, env=os.environ | variables)
    try:
        status = await process.wait()
    finally:
        for stop in (process.terminate, process.kill):
            with suppress(ProcessLookupError, TimeoutError):
                stop()
                async with asyncio.timeout(_STOP_GRACE_S):
                    await process.wait()
    return status if status >= 0 else 128 - status
