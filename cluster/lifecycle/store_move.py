"""`balsa up --move-data`: copy a stopped cluster's keys between Balsa's own store and an existing etcd.

The source is only read, and the specification names the target once all is there. So a move that is interrupted
leaves the cluster where it was.
"""

from __future__ import annotations

import asyncio
import os
import shutil
import signal
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace

from cluster import stop
from cluster.cluster_spec import ClusterSpec
from cluster.components import plan
from cluster.errors import ClusterError
from cluster.home import Home
from cluster.lifecycle import etcd
from cluster.lifecycle.progress import Progress
from cluster.state import pki, spec_file
from cluster.store_access import StoreAccess
from cluster.supervisor import fork, store_members
from control_plane.apiserver.storage import keys, migration
from store.client import KeyValue, Op, StoreClient, StoreError
from store.client.types import prefix_end

PAGE = 200
TIMEOUT_S = 60.0  # of a request; members may still be reading their logs
END = prefix_end(keys.ROOT)
API_SERVERS = b"/registry/masterleases/"  # of those that have just stopped


def move(home: Home, before: ClusterSpec, wanted: ClusterSpec, progress: Progress) -> None:
    """Stop the cluster, copy its keys, and store the new settings of its store. Raises ClusterError."""
    settings = {name: getattr(wanted, name) for name in ClusterSpec.__slots__ if name.startswith("etcd_")}
    after = spec_file.completed(replace(before, **settings))
    _check(home, before, after)
    with progress.during("stopping"):
        stop.stop(home)
    with ExitStack() as stack:
        stack.callback(os.close, home.take_lock())
        pki.ensure(home, after)
        if not after.etcd_servers:
            _set_aside(home, after)
        for spec in (before, after):
            stack.enter_context(_members(home, spec))
        try:
            count = asyncio.run(_copy(StoreAccess.of(home, before), StoreAccess.of(home, after)))
        except StoreError as error:
            raise ClusterError(f"the move failed, and the cluster stays where it was: {error}") from error
        spec_file.write(home, after)
    progress.done(f"{count:,} keys moved to {after.etcd_servers or 'the store in ' + str(home.stores)}")
    if before.etcd_servers:
        progress.say(f"the former data stay in the etcd; this deletes them: {etcd.removal(before)}")


def _check(home: Home, before: ClusterSpec, after: ClusterSpec) -> None:
    """Raise ClusterError while the cluster still runs."""
    if why := store_members.loss(home, before):
        raise ClusterError(why)
    if before.etcd_servers:
        etcd.require(home, before)
    if _place(home, before) == _place(home, after):
        raise ClusterError("--move-data: the cluster is in this store already; nothing was changed")
    if after.etcd_servers:
        etcd.ask(StoreAccess.of(home, after), lambda client: etcd.claim(client, home, after, may_take=True))


def _place(home: Home, spec: ClusterSpec) -> tuple[int, str] | None:
    """Other URLs may lead to the same etcd, whose keys the copy would then delete first."""
    if not spec.etcd_servers:
        return None
    return etcd.ask(StoreAccess.of(home, spec), lambda client: client.status()).cluster_id, spec.etcd_prefix


def _set_aside(home: Home, spec: ClusterSpec) -> None:
    """Keep what the members had when the cluster left them, until the next move."""
    for directory in (home.stores / name for name in spec.store_names()):
        if directory.exists():
            shutil.rmtree(former := directory.with_suffix(".former"), ignore_errors=True)
            directory.rename(former)


@contextmanager
def _members(home: Home, spec: ClusterSpec) -> Iterator[None]:
    """Run the members of Balsa's own store, if the specification has any."""
    members = [each for each in plan.preview(spec, home) if each.component == "store"]
    pids = [fork.start("store", each.argv, home.log_of(each.name), (), title=each.name) for each in members]
    try:
        yield
    finally:
        for pid in pids:
            os.kill(pid, signal.SIGTERM)
            os.waitpid(pid, 0)


async def _copy(source: StoreAccess, target: StoreAccess) -> int:
    """Replace the target's keys by the source's, and return their number. Raises StoreError."""
    async with source.client(TIMEOUT_S) as old, target.client(TIMEOUT_S) as new:
        marker = await old.range(migration.MARKER)
        await new.txn(success=[Op.delete(keys.ROOT, END), Op.delete(migration.MARKER)])
        leases, count, start, more = {0: 0}, 0, keys.ROOT, True
        while more:
            page = await old.range(start, END, limit=PAGE, revision=marker.revision)
            count += await _write(old, new, page.kvs, leases)
            start, more = page.kvs[-1].key + b"\0" if page.kvs else END, page.more
        await _write(old, new, marker.kvs, leases)  # last: API servers read no history before it
        return count


async def _write(old: StoreClient, new: StoreClient, kvs: list[KeyValue], leases: dict[int, int]) -> int:
    """Events and the like get leases with the time that they have left."""
    for lease in {each.lease for each in kvs} - leases.keys():
        if (left_s := (await old.lease_time_to_live(lease)).ttl_s) > 0:
            leases[lease] = (await new.lease_grant(left_s + int(TIMEOUT_S))).id
    alive = [each for each in kvs if each.lease in leases and not each.key.startswith(API_SERVERS)]
    for batch in migration.batches(alive):
        await new.txn(success=[Op.put(each.key, each.value, leases[each.lease]) for each in batch])
    return len(alive)
