"""What `balsa up` does besides on one of several control-plane machines: it does not start one that was removed,
goes on waiting for a majority, and has the others take changed settings."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import suppress

import msgspec

from cluster import health, other_servers
from cluster.client import ClusterClient
from cluster.cluster_spec import MACHINE_AGENT, SERVER_PORTS, ClusterSpec
from cluster.errors import REMOVED_SERVER, ClusterError, NotRunning
from cluster.home import Home
from cluster.lifecycle import changes
from cluster.lifecycle.changes import ChangeRequest
from cluster.lifecycle.progress import Progress
from cluster.state import ports, roster, shared_settings, store_record
from cluster.state.roster import Roster
from cluster.state.store_record import Record
from control_plane.api.machines import Server
from store.component.overload import Deadline

MAJORITY_TIMEOUT_S = 6.0  # machines that are started together find each other in this time
FOLLOW_TIMEOUT_S = 180.0
_POLL_S = 0.3


def prepare(home: Home, spec: ClusterSpec) -> None:
    """Check a machine that is stopped. Raises ClusterError if the cluster goes on without it, or a port is
    taken."""
    if spec.is_removed or is_superseded(ClusterClient(home, spec)):
        raise ClusterError(REMOVED_SERVER)
    check_ports(spec)


def check_ports(spec: ClusterSpec) -> None:
    """Raise PortTaken unless the ports for other control-plane machines are free."""
    address, port = spec.outside()
    for distance in (MACHINE_AGENT,) if spec.etcd_servers else SERVER_PORTS:
        ports.listen(port + distance, "control plane", address).close()


def is_superseded(client: ClusterClient) -> bool:
    """Report whether another machine knows that the cluster goes on without this one, and note that. Machines that
    come back must not form a second cluster with what they had."""
    own = roster.load(client.home)

    def roster_of(server: Server) -> Roster:
        with suppress(ClusterError):
            return msgspec.convert(other_servers.ask(client, server, "/roster"), Roster)
        return own

    for _, theirs in other_servers.together(roster_of, client.spec.other_servers()):
        if (theirs.epoch, theirs.version) > (own.epoch, own.version) and not theirs.has(
            client.spec.own_server()
        ):
            roster.write(client.home, theirs)
            return True
    return False


def missing_majority(home: Home, is_alive: Callable[[], bool], progress: Progress) -> str:
    """Wait a little for the store, and say why it still cannot answer; return "" if it may."""
    deadline, why = Deadline(MAJORITY_TIMEOUT_S), ""
    while is_alive() and not deadline.has_passed():
        progress.waiting("a majority of the store")
        with suppress(NotRunning):
            if not (why := health.trouble(home, api=False)):
                break
        time.sleep(_POLL_S / 3)
    progress.clear()
    return why


def share(home: Home, spec: ClusterSpec, request: ChangeRequest, progress: Progress) -> None:
    """Make a request's change in the record, and wait until the machines that run have made it too. It is applied
    to the record's settings, since those here may be from before a long time off. Raises ClusterError."""

    def changed(record: Record | None) -> Record:
        if record is None:
            return Record.of(home, roster.load(home), shared_settings.of(spec))
        before = record.shared(home)
        after = shared_settings.of(changes.apply(shared_settings.adopted(home, spec, before), request))
        if after == before:
            return record
        return Record.of(
            home, msgspec.structs.replace(record.roster, generation=record.roster.generation + 1), after
        )

    generation = store_record.run(
        home, spec, lambda client: store_record.change(client, changed)
    ).roster.generation
    if spec.other_servers():
        _await_followers(ClusterClient(home, spec), generation, progress)


def _await_followers(client: ClusterClient, generation: int, progress: Progress) -> None:
    deadline = Deadline(FOLLOW_TIMEOUT_S)
    reports = other_servers.reports(client, client.spec.other_servers())
    waited_for = {server for server, report in reports.items() if report is not None}
    for server in reports.keys() - waited_for:
        progress.warn(f"{server.name} does not answer; it takes the cluster's settings when it is back")
    while True:
        for server, report in reports.items():
            if report and report["generation"] >= generation and not report["is_changing"]:
                waited_for.discard(server)
        names = ", ".join(sorted(each.name for each in waited_for))
        if not names:
            progress.clear()
            return
        if deadline.has_passed():
            raise ClusterError(
                f"the settings are stored, and {names} did not finish restarting; see `balsa status` there"
            )
        progress.waiting(f"restarts on {names}")
        time.sleep(_POLL_S)
        reports = other_servers.reports(client, waited_for)
