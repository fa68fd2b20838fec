"""etcdctl's everyday commands, as `balsa store put` and its siblings, and those that show the store's clients.

arguments   flags, command_line, go_strings, connection, guard
keys        keys, transactions, leases, locks with process_tree
members     members, endpoints
clients     clients, record
output      etcdctl's formats
"""

import asyncio
import os
import signal
import string
import sys
from argparse import ArgumentParser, Namespace
from contextlib import suppress

from balsa_launcher.errors import ClusterError
from balsa_launcher.home import Home
from balsa_store import alarms, own_client
from balsa_store.client import NoSpace, OutcomeUnknown, StoreClient, StoreError, Unavailable
from balsa_store.client.errors import PermissionDenied
from balsa_tools.commands.store import connection
from balsa_tools.commands.store.connection import Target
from balsa_tools.commands.store.guard import Guard
from balsa_tools.store_clients.kubernetes_keys import DEFAULT_PREFIX

_WAITING_ACTIONS = ("watch", "lock", "elect")  # These continue through an outage.
_OUTAGE_CHECK_S = 2.0  # A failover is over sooner.


def arguments(parser: ArgumentParser) -> None:
    parser.epilog = (
        "`balsa store COMMAND --help` shows the flags of a command. With only flags and no command, `balsa store` "
        "runs a member; `balsa store serve --help` lists those flags."
    )


def run(args: Namespace) -> int:
    target = args.target = connection.find(args)
    if args.only_looks:
        own_client.marked(target.context)
    if args.prepare:  # The input is read before the event loop starts, so that Ctrl-C can interrupt the read.
        args.prepare(args)
    try:
        return asyncio.run(_until_signal(target, args))
    except BrokenPipeError:
        # Python flushes the output again when it exits, and would then change the status to 120.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 128 + signal.SIGPIPE
    except (Unavailable, OutcomeUnknown) as error:
        effect = " The change may or may not be applied." if isinstance(error, OutcomeUnknown) else ""
        cause = _cause(target.home, args.member) if target.home else None
        raise ClusterError(f"{cause or f'{error}.'}{effect}") from error
    except StoreError as error:
        raise ClusterError(f"{error}{_remedy(error, target)}") from error


def _remedy(error: StoreError, target: Target) -> str:
    """Return what to do about a refusal, as the end of a message. A cluster's alarms are explained elsewhere."""
    if error.message.endswith("user name is empty"):
        return "; the store has authentication enabled, so pass --user NAME:PASSWORD or a user's certificate"
    if isinstance(error, NoSpace) and target.home is None:
        return f"; {alarms.QUOTA_REMEDY}"
    return ""


async def _until_signal(target: Target, args: Namespace) -> int:
    """Run the command. The first signal cancels it, and later ones do not interrupt its clean-up."""
    task = asyncio.create_task(_connected(target, args))
    received = 0

    def cancel(number: int) -> None:
        nonlocal received
        if not received:
            received = number
            task.cancel()

    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGQUIT):
        # `nohup` ignores SIGHUP, and a shell ignores SIGINT and SIGQUIT for a script's background job.
        is_ignored = signal.getsignal(number) is signal.SIG_IGN
        if not is_ignored or (number is signal.SIGINT and args.action in ("lock", "elect")):
            asyncio.get_running_loop().add_signal_handler(number, cancel, number)
    try:
        return await task
    except asyncio.CancelledError:
        return 128 + received


async def _connected(target: Target, args: Namespace) -> int:
    async with target.client() as store:
        if args.member:
            store.set_endpoints(await _urls_of(store, target, args.member))
        if target.home is None and args.action == "watch":
            # A watch tries to connect for ever, which would hide a wrong address or certificate.
            await store.range(args.key or b"\0", serializable=True, count_only=True)
        prefix = await _kubernetes_prefix(store, target) if args.changes and not args.force else ""
        if target.home is None or args.action not in _WAITING_ACTIONS:
            return await args.act(store, args, Guard(prefix)) or 0
        warnings = asyncio.create_task(_warn_of_outages(store, target.home))
        try:
            return await args.act(store, args, Guard(prefix)) or 0
        finally:
            warnings.cancel()


async def _warn_of_outages(store: StoreClient, home: Home) -> None:
    """Print one warning for each time that the store loses its majority, since the command waits in silence."""
    has_warned = False
    while True:
        if not has_warned:
            await store.troubled.wait()
            store.troubled.clear()
        await asyncio.sleep(_OUTAGE_CHECK_S)
        cause = await asyncio.to_thread(_cause, home, "")
        if cause and not has_warned:
            print(f"warning: the command keeps waiting. {cause}", file=sys.stderr, flush=True)
        has_warned = bool(cause)


async def _urls_of(store: StoreClient, target: Target, member: str) -> list[str]:
    from balsa_tools.commands.store import members

    if member in target.members:
        return [target.members[member]]
    if target.members and member.strip(string.hexdigits):
        raise ClusterError(f"there is no member {member!r}; there are: {', '.join(target.members)}")
    if not (urls := members.find(await store.members(needs_leader=False), member).client_urls):
        raise ClusterError(f"the member {member} has not started yet")
    return urls


async def _kubernetes_prefix(store: StoreClient, target: Target) -> str:
    """Return the prefix of Kubernetes' keys in this store, or "" if it is known to hold no Kubernetes."""
    if target.home is not None:
        return target.kubernetes_prefix
    with suppress(PermissionDenied):
        if not (await store.range(f"{DEFAULT_PREFIX}/namespaces/default".encode(), count_only=True)).count:
            return ""
    return DEFAULT_PREFIX


def _cause(home: Home, member: str) -> str | None:
    """Say which absent processes explain that the store, or the one member that was asked, has not answered."""
    from balsa_launcher import health  # A command that succeeds does not wait for these imports.
    from balsa_launcher.health import absences

    with suppress(ClusterError):
        asked = [absence for absence in absences.find(health.processes(home)) if absence.name == member]
        return health.trouble(home, api=False) or absences.describe(asked) or None
    return None
