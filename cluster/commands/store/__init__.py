"""`balsa store put`, `get`, `del`, `watch`, `lease` and `lock`: etcdctl's commands, for the current cluster.

grammar   their flags, which are spelled as etcdctl's
keys      put, get, del and watch
leases    lease and lock
guard     which changes need --force (pure)
output    what etcdctl would print
"""

from __future__ import annotations

import asyncio
import signal
import sys
from argparse import Namespace
from contextlib import suppress

from cluster import health
from cluster.cluster_spec import ClusterSpec
from cluster.commands.store.grammar import arguments as arguments
from cluster.commands.store.guard import Guard
from cluster.errors import NO_OWN_STORE, ClusterError
from cluster.health import absences
from cluster.home import Home
from cluster.state import spec_file
from cluster.store_access import StoreAccess
from store.client import OutcomeUnknown, StoreClient, StoreError, Unavailable

_MAX_VALUE_BYTES = 10 * 1024 * 1024  # no member can be set to take more


def run(args: Namespace) -> int:
    home, spec = spec_file.existing()
    if not spec.etcd_servers and not home.is_running():
        health.require(home, api=False)
    if args.action == "put" and args.value is None and not args.ignore_value:
        args.value = sys.stdin.buffer.read(_MAX_VALUE_BYTES + 1)
        if not 0 < len(args.value) <= _MAX_VALUE_BYTES:
            args.refuse("give a value, as an argument or as 1 byte to 10 MiB on the standard input")
    try:
        return asyncio.run(_connected(StoreAccess.of(home, spec), spec, args))
    except asyncio.CancelledError:
        return 128 + signal.SIGTERM
    except (Unavailable, OutcomeUnknown) as error:
        effect = " The change may or may not be applied." if isinstance(error, OutcomeUnknown) else ""
        raise ClusterError(f"{_cause(home, args.member) or f'{error}.'}{effect}") from error
    except StoreError as error:
        raise ClusterError(str(error)) from error


async def _connected(access: StoreAccess, spec: ClusterSpec, args: Namespace) -> int:
    # SIGTERM ends a watch or a lock as Ctrl-C does, so that the lock is released.
    task = asyncio.current_task()
    assert task is not None
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, task.cancel)
    login, guard = access.login(), Guard("" if args.force or spec.is_store_only else access.prefix)
    endpoints = [_url_of(spec, args.member)] if args.member else access.endpoints
    async with StoreClient(
        endpoints, access.context(), args.command_timeout, login=login, named_writes=login is None
    ) as store:
        return await args.act(store, args, guard) or 0


def _url_of(spec: ClusterSpec, member: str) -> str:
    if spec.etcd_servers:
        raise ClusterError(f"--member: {NO_OWN_STORE}")
    if member not in (members := spec.store_members()):
        raise ClusterError(f"there is no member {member!r}; there are: {', '.join(members)}")
    return members[member]


def _cause(home: Home, member: str) -> str:
    """Say which absent processes explain that the store, or the one member that was asked, has not answered."""
    with suppress(ClusterError):
        asked = [each for each in absences.find(health.processes(home)) if each.name == member]
        return health.trouble(home, api=False) or absences.describe(asked)
    return ""
