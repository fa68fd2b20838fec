"""Prepares an existing etcd as a cluster's store: checks it before a start, and writes a mark that says which
cluster owns the keys.

The mark lies beside the prefix, as in /registry.balsa_owner, and holds the cluster's token and directory. A second
key, /registry.balsa_moving, is there while a move has not copied all keys.
"""

import asyncio
import re
import shlex
from collections.abc import Awaitable, Callable
from dataclasses import replace
from pathlib import PurePosixPath

from balsa_base.program import manual
from balsa_base.program.overload import stretched
from balsa_control_plane.apiserver.storage import compactor, keys
from balsa_control_plane.apiserver.storage.prefix import FORMAT_KEY
from balsa_launcher.cluster_spec import ETCD_PREFIX, ClusterSpec
from balsa_launcher.errors import ClusterError
from balsa_launcher.home import Home
from balsa_launcher.lifecycle.existing_etcd import compaction, own_data
from balsa_launcher.store_access import StoreAccess
from balsa_store.client import Compare, Op, PermissionDenied, StatusResponse, StoreClient, StoreError
from balsa_store.client.types import prefix_end

MARK_SUFFIX = ".balsa_owner"
MARK = (ETCD_PREFIX + MARK_SUFFIX).encode()
MOVING_SUFFIX = ".balsa_moving"
MOVING = (ETCD_PREFIX + MOVING_SUFFIX).encode()
OLDEST = (3, 4)
TIMEOUT_S = 2.5
CAUSES = {  # explanations, by a part of the error's text
    "CERTIFICATE_VERIFY_FAILED": "its certificate does not fit --etcd-cafile, or the name in its URL",
    "WRONG_VERSION_NUMBER": "it speaks no TLS; begin its URL with http://",
    "BAD_CERTIFICATE": "it wants a client certificate that its CA has signed; see --etcd-certfile",
    "CERTIFICATE_REQUIRED": "it wants a client certificate; see --etcd-certfile",
    "UNKNOWN_CA": "it wants a client certificate that its CA has signed; see --etcd-certfile",
    "HTTP 404": "it has no JSON gateway at /v3; Balsa needs etcd 3.4 or newer, with --enable-grpc-gateway",
    "user name is empty": "it has authentication enabled; see --etcd-user",
    "authentication failed": "it refuses this user and password",
    "connection error": "its JSON gateway cannot reach it; its certificate must allow client authentication",
    "connection": "an etcd also closes connections that lack TLS or a client certificate that it wants",
}


def ask[T](access: StoreAccess, work: Callable[[StoreClient], Awaitable[T]]) -> T:
    """Run `work` with a client of the etcd, and return its result. Raises ClusterError with the cause."""
    try:
        return access.run(work, stretched(TIMEOUT_S))
    except StoreError as error:
        raise ClusterError(f"cannot use the etcd at {access.servers}: {explained(access, error)}") from error


def explained(access: StoreAccess, error: StoreError) -> str:
    """Return an error's message together with its likely cause."""
    if isinstance(error, PermissionDenied) and "permission denied" in error.message:
        own = f" and {FORMAT_KEY.decode()}" if access.prefix == ETCD_PREFIX else ""
        return f"its user needs readwrite on the prefix {access.prefix}, and on {compactor.KEY.decode()}{own}"
    cause = next((meaning for part, meaning in CAUSES.items() if part in error.message), "")
    return f"{error.message}; {cause}" if cause else error.message


def require(home: Home, spec: ClusterSpec) -> None:
    """Raise ClusterError unless the key prefix in the external etcd belongs to this cluster. A cluster that
    has never been up claims the prefix if it is free."""
    ask(
        StoreAccess.of(home, spec),
        lambda client: claim(client, home, spec, may_take=not home.good_spec.exists()),
    )


async def claim(
    client: StoreClient, home: Home, spec: ClusterSpec, may_take: bool, *, for_move: bool = False
) -> None:
    """Check that the key prefix in an external etcd belongs to this cluster. If it is unused and `may_take`
    is true, write the key that names this cluster as its owner. Raises ClusterError, StoreError."""
    found = await client.txn(success=[Op.range(key) for key in (MARK, MOVING, FORMAT_KEY, compactor.KEY)])
    _check_version(await client.status())
    owner = next((kv.value.decode(errors="replace") for kv in found.responses[0].kvs), "")  # type: ignore[union-attr]
    where = f"the prefix {spec.etcd_prefix} of the etcd at {spec.etcd_servers}"
    if owner.partition(" ")[0] == spec.token:
        if found.responses[1].kvs and not for_move:  # type: ignore[union-attr]
            raise ClusterError(
                f"a move to {where} has not finished, and nothing was changed; add --move-data to begin it again"
            )
        return
    if owner:
        raise ClusterError(
            f"{where} belongs to another cluster, made in {owner.partition(' ')[2]}; choose another "
            f"--etcd-prefix. If that cluster's machine is lost, {manual.page('guides/other-components.md')} "
            f"shows how to take its objects over; this deletes its data: {removal(spec)}"
        )
    if not may_take:
        raise ClusterError(
            f"{where} does not hold this cluster, and nothing was changed. If the cluster is to move there, "
            "add --move-data; if its data are lost, restore a snapshot of the etcd"
        )
    await _check_outer(home, spec)
    await compaction.require_choice(home, spec)
    is_free = [Compare.version(MARK, "=", 0), Compare.version(keys.ROOT, "=", 0, prefix_end(keys.ROOT))]
    marks = [Op.put(MARK, f"{spec.token} {home.root}".encode()), *([Op.put(MOVING, b"")] if for_move else [])]
    if not (await client.txn(is_free, marks)).succeeded:
        raise ClusterError(f"{where} has keys of somebody else; choose another --etcd-prefix")


async def _check_outer(home: Home, spec: ClusterSpec) -> None:
    """Raise ClusterError if the etcd prefix lies inside that of another cluster. A cluster at /a would take the
    keys of one at /a/b for its own.
    """
    access = replace(StoreAccess.of(home, spec), prefix=ETCD_PREFIX)
    for outer in PurePosixPath(spec.etcd_prefix).parents[:-1]:
        try:
            async with access.client() as plain:
                is_taken = (await plain.range(f"{outer}{MARK_SUFFIX}".encode())).kvs
        except PermissionDenied:
            continue
        if is_taken:
            raise ClusterError(f"{spec.etcd_prefix} lies inside {outer}, the prefix of another cluster")


def _check_version(status: StatusResponse) -> None:
    if tuple(map(int, re.findall(r"\d+", status.version)[:2])) < OLDEST:
        raise ClusterError(f"{status.endpoint} is etcd {status.version}, and Balsa needs 3.4 or newer")


def require_choice_to_compact(home: Home, spec: ClusterSpec) -> None:
    """Do what `compaction.require_choice` does, for a cluster that has left compaction to the user so far."""
    ask(StoreAccess.of(home, spec), lambda _: compaction.require_choice(home, spec))


def compaction_warning(home: Home, spec: ClusterSpec) -> str | None:
    """Return the warning of `compaction.warning` for a cluster's existing etcd, or None. Raises ClusterError."""
    return ask(own_data.plain_access(home, spec), lambda client: compaction.warning(client, spec))


def release(home: Home, spec: ClusterSpec) -> None:
    """Delete the keys that a failed first start has written to an existing etcd, if that etcd is marked as this
    cluster's. Raises ClusterError.
    """
    is_ours = [Compare.value(MARK, "=", f"{spec.token} {home.root}".encode())]
    deletions = [Op.delete(keys.ROOT, prefix_end(keys.ROOT)), Op.delete(MARK)]
    ask(StoreAccess.of(home, spec), lambda client: client.txn(is_ours, deletions))


def removal(spec: ClusterSpec) -> str:
    """Return the etcdctl commands that delete a cluster's keys from an external etcd."""
    etcdctl = StoreAccess.of_etcd(spec).etcdctl()
    return "; ".join(
        f"{etcdctl} del --prefix {shlex.quote(spec.etcd_prefix + end)}" for end in ("/", ".balsa_")
    )


def members(access: StoreAccess) -> list[dict[str, object]]:
    """Ask each endpoint of an external etcd for its status, and return its role, version, size and alarms, or
    its error. Raises ClusterError."""

    async def one(client: StoreClient, url: str) -> dict[str, object]:
        try:
            status = await client.status(url)
        except StoreError as error:
            return {"endpoint": url, "role": "", "error": explained(access, error).removeprefix(f"{url}: ")}
        role = (
            "leader"
            if status.leader == status.member_id
            else "follower"
            if status.leader
            else "without a leader"
        )
        found = {"endpoint": url, "role": role, "version": status.version, "size_bytes": status.db_size_bytes}
        return {**found, "alarms": "; ".join(status.errors)} if status.errors else found

    async def everyone(client: StoreClient) -> list[dict[str, object]]:
        return await asyncio.gather(*(one(client, url) for url in access.endpoints))

    return ask(access, everyone)


def shown(member: dict[str, object]) -> str:
    """Describe a member of the etcd in one line."""
    if not member["role"]:
        return f"{member['endpoint']} does not answer: {member['error']}"
    alarms = f", and reports: {member['alarms']}" if "alarms" in member else ""
    return f"{member['endpoint']} is {member['role']}, version {member['version']}{alarms}"
