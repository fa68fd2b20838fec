"""Control-plane machines come and go: `balsa token --control-plane`, `join --control-plane` and `leave`.

Such a machine is a joined node that has a `cluster.json` too, and a line in the store's record. A machine's member
leaves the store before its line leaves the record, and each step can be repeated, so a killed command is typed
again.
"""

from __future__ import annotations

import dataclasses
import re
import secrets
import shutil
import socket
import time
from collections.abc import Callable
from contextlib import suppress

from certs.errors import CertsError
from certs.kubeconfig import KubeConfig
from cluster import other_servers, settings, stop
from cluster.client import ApiClient, ClusterClient, Refused
from cluster.cluster_spec import ClusterSpec, Identity, NetworkMode
from cluster.components import machine_agent
from cluster.errors import ClusterError
from cluster.home import Home
from cluster.lifecycle import shared, up
from cluster.lifecycle.changes import ChangeRequest
from cluster.lifecycle.progress import Progress
from cluster.machines import autostart, discovery, join, keys, member, voters
from cluster.machines.keys import Handover
from cluster.state import git, intents, joined, pki, ports, roster, shared_settings, spec_file, store_record
from cluster.state.roster import Roster
from cluster.state.store_record import Record
from cluster.supervisor import rolling
from control_plane.api import machines, meta
from control_plane.api.machines import Server
from node.network.overlay import probe
from store.client import StoreClient
from store.component.overload import Deadline

VOTE_TIMEOUT_S = 60.0
_POLL_S = 0.2
_COUNTS = {  # the other machines stand in for a second process
    **dict.fromkeys(("stores", "apiservers", "schedulers", "controller_managers", machine_agent.COUNT), 1),
    **dict.fromkeys(("nodes", "hollow_nodes", "cloud_controller_managers"), 0),
}


class _Running(ClusterError):
    """A machine that was taken for lost answers."""


def open_up(home: Home, spec: ClusterSpec, progress: Progress) -> ClusterSpec:
    """Let other machines share the control plane of a first one, and return its specification. Raises
    ClusterError."""
    if spec.machine is None:
        name = socket.gethostname().lower().partition(".")[0] or "first"
        spec = dataclasses.replace(spec, machine=Identity(name, 0, secrets.token_hex(8)))
        shared.check_ports(spec)
        record = Record.of(home, Roster(servers=(spec.own_server(),)), shared_settings.of(spec))
        store_record.run(home, spec, lambda client: store_record.change(client, lambda _: record))
        spec = _write(home, spec, record.roster)
    if list(rolling.replace_pending(ClusterClient(home, spec), progress.waiting)):
        progress.done("open to other machines")
    return spec


# ---- joining


def join_as_server(
    home: Home,
    wanted: join.Request,
    key: str,
    progress: Progress,
    last_step: Callable[[], object],
    is_again: bool,
) -> None:
    """Return when this machine serves. With `is_again`, it keeps its volumes. Raises ClusterError."""
    is_unfinished = intents.Join.read(home) is not None and home.membership.exists()
    is_new = not (is_again or is_unfinished)
    if is_new:
        join.check_machine(home)
    before = None if is_new else spec_file.load(home)
    bootstrap = discovery.discover(f"{wanted.first}:{wanted.port}", wanted.token, wanted.pinned)
    handover = keys.fetch(bootstrap, key)
    if before is not None and not before.is_joined and before.token != handover.shared.fields["token"]:
        raise ClusterError(
            f"there is another cluster in {home.root}; join in another directory, or with --name"
        )
    stop.stop(home)
    try:
        spec = _prepare(home, before, wanted, handover)
        _replace_lost(ClusterClient(home, spec), bootstrap, progress)

        def enter() -> None:
            _enter(home, spec, progress)
            last_step()

        if not spec.is_joined:
            enter()
        else:
            (join.join if is_new else join.rejoin)(home, wanted, progress, enter, start=lambda *_: "")
        _start(home, progress)
    except (ClusterError, KeyboardInterrupt):
        if is_new:
            _give_up(home)
        elif home.is_worker():
            _delete_keys(home)
        raise


def _prepare(home: Home, before: ClusterSpec | None, wanted: join.Request, handover: Handover) -> ClusterSpec:
    """Write the keys and certificates, and return the specification, which is not written yet."""
    try:
        address, is_first = probe.source_towards(wanted.first), before is not None and not before.is_joined
        name = before.own_server().name if before is not None and before.machine else wanted.name
        spec = dataclasses.replace(
            before or ClusterSpec(counts=_COUNTS, network=NetworkMode.NETNS),
            listen=f"{address}:{wanted.port}",
            machine=Identity(name, 0 if is_first else 1, secrets.token_hex(8)),  # `_enter` finds its number
            servers=handover.roster.servers,
            joining=[],
        )
        spec = spec_file.completed(spec.with_counts({"stores": 1}))
        if not is_first and joined.NODE not in spec.ports:
            spec.ports[joined.NODE] = ports.free_ports(1, spec.ports.values())[0]
        if before is not None:
            ports.await_vxlan_port(address, wanted.port)
        ports.check_outside(address, wanted.port)
        home.create()
        git.hide(home)
        home.lock.touch(0o600)
        handover.write_keys(home)
        spec = shared_settings.adopted(home, spec, handover.shared)
        if why := settings.conflict(spec):
            raise ClusterError(why)
        shared.check_ports(spec)
        pki.ensure(home, spec)
        record = store_record.run(home, spec, store_record.read)
    except (OSError, CertsError) as error:
        raise ClusterError(f"cannot prepare {home.root}: {error}") from error
    return dataclasses.replace(spec, servers=record.roster.servers) if record else spec


def _replace_lost(client: ClusterClient, bootstrap: KubeConfig, progress: Progress) -> None:
    """Remove a lost machine that has this one's name or address."""
    own = client.spec.own_server()
    api = ApiClient(dataclasses.replace(KubeConfig.load(client.home.admin), server=bootstrap.server))
    for each in client.spec.servers:
        if each.name == own.name or each.address == own.address:
            # A machine that comes back keeps its nodes.
            is_own = each.name == own.name and (
                client.home.membership.exists() if each.number else not own.number
            )
            try:
                remove_lost(client, each, None if is_own else api)
            except _Running as error:
                raise ClusterError(f"{error}, and --node-name gives this machine another name") from None
            progress.done(f"{each.name} replaced")
    if own.number and not client.home.membership.exists():  # a recovery has left the Node behind
        node = api.find(f"/api/v1/nodes/{own.name}")
        if node and machines.JOINED in meta.labels(node) and not meta.condition_is_true(node, "Ready"):
            api.send("DELETE", f"/api/v1/nodes/{own.name}")


def _enter(home: Home, spec: ClusterSpec, progress: Progress) -> None:
    """Put this machine into the record, and write what it is to run."""
    own = spec.own_server()

    def with_own(before: Roster) -> Roster:
        others = before.without(own).servers
        if taken := next(
            (each for each in others if each.name == own.name or each.address == own.address), None
        ):
            raise ClusterError(
                f"the control-plane machine {taken.name} at {taken.address} has joined meanwhile"
            )
        if len(others) >= machines.MOST_SERVERS:
            raise ClusterError(f"the control plane has {len(others)} machines, and takes no more")
        free = sorted(set(range(1, machines.MOST_SERVERS + 1)) - {each.number for each in others})
        return before.with_server(dataclasses.replace(own, number=free[0] if own.number else 0))

    record = store_record.run(home, spec, lambda client: store_record.change_roster(client, with_own))
    number = next(each.number for each in record.roster.servers if each.uid == own.uid)
    for directory in home.stores.glob("store-*"):  # of its earlier membership
        shutil.rmtree(directory)
    spec = dataclasses.replace(spec, machine=Identity(own.name, number, own.uid))
    _write(home, shared_settings.adopted(home, spec, record.shared(home)), record.roster)
    progress.done("keys received")


def _write(home: Home, spec: ClusterSpec, servers: Roster) -> ClusterSpec:
    spec = dataclasses.replace(spec, servers=servers.servers)
    try:
        pki.ensure(home, spec)
        roster.write(home, servers)
        spec_file.write(home, spec)
    except (OSError, CertsError) as error:
        raise ClusterError(f"cannot write to {home.root}: {error}") from error
    return spec


def _start(home: Home, progress: Progress) -> None:
    up.up(home, ChangeRequest({}), progress=progress)
    if home.membership.exists() and (why := member.start(home, progress)):
        raise ClusterError(why)
    deadline = Deadline(VOTE_TIMEOUT_S)
    while not _is_settled(home) and not deadline.has_passed():
        progress.waiting("the store's voters")
        time.sleep(_POLL_S)
    progress.clear()


def _is_settled(home: Home) -> bool:
    """Report whether this machine's agent answers, and each machine that should vote does, with one member."""
    spec = spec_file.load(home)
    if spec is None or not any(
        other_servers.reports(ClusterClient(home, spec), [spec.own_server()]).values()
    ):
        return False
    if spec.etcd_servers:
        return True
    members = store_record.run(home, spec, StoreClient.members)
    voting = len(voters.voting(spec.servers, members))
    has_spare = voting >= 3 and sum(not each.is_learner for each in members) > voting
    return not (has_spare or voters.to_promote(spec.servers, members))


def _give_up(home: Home) -> None:
    with suppress(ClusterError):
        if (spec := spec_file.load(home)) is not None:
            leave(home, spec)
    autostart.disable(home)
    with suppress(ClusterError):
        member.forget(home)


def _delete_keys(home: Home) -> None:
    """A node that has not become a server keeps only its own credentials."""
    files = joined.Files(home)
    for each in {home.kubeconfig, *home.pki.iterdir()} - {
        files.kubeconfig,
        files.ca,
        files.certificate,
        files.key,
    }:
        each.unlink(missing_ok=True)


# ---- leaving


def leave(home: Home, spec: ClusterSpec) -> bool:
    """Take this machine out of the cluster and stop it. Return whether the cluster knows. Raises ClusterError if
    it cannot do without this machine."""
    client, own = ClusterClient(home, spec), spec.own_server()
    if not spec.other_servers():
        raise ClusterError(
            "this is the only control-plane machine; `balsa down --delete` deletes the cluster"
        )
    with suppress(OSError, CertsError):
        pki.ensure(home, spec)  # it may have been off for long
    alive = _alive(client, spec.other_servers())
    if spec.is_removed or not alive or shared.is_superseded(client):
        stop.stop(home)
        return spec.is_removed or bool(alive)
    _remove_member(client, own, alive)
    stop.stop(home)
    store_record.run(
        home, spec, lambda store: store_record.change_roster(store, lambda each: each.without(own))
    )
    other = next(each for each in spec.other_servers() if each.name in alive)
    _delete_nodes(ApiClient(dataclasses.replace(KubeConfig.load(home.admin), server=spec.url_of(other))), own)
    return True


def remove_lost(client: ClusterClient, lost: Server, api: ApiClient | None) -> None:
    """Remove a machine that does not answer, and with `api` its nodes. Raises ClusterError."""
    if other_servers.is_alive(client, lost):
        raise _Running(
            f"the control-plane machine {lost.name} at {lost.address} is running; `balsa leave` there removes it"
        )
    _remove_member(client, lost, _alive(client, [each for each in client.spec.servers if each != lost]))
    if api is not None:
        _delete_nodes(api, lost)
    home, spec = client.home, client.spec
    store_record.run(
        home, spec, lambda store: store_record.change_roster(store, lambda each: each.without(lost))
    )


def _alive(client: ClusterClient, servers: list[Server]) -> set[str]:
    found = other_servers.together(lambda each: other_servers.is_alive(client, each), servers)
    return {server.name for server, is_alive in found if is_alive}


def _remove_member(client: ClusterClient, leaving: Server, alive: set[str]) -> None:
    async def remove(store: StoreClient) -> None:
        record = await store_record.read(store)
        servers = record.roster.servers if record else ()
        if all(
            each.uid != leaving.uid for each in servers
        ):  # its member's name may be another machine's by now
            return
        if why := voters.refusal(leaving, servers, await store.members(), alive):
            raise ClusterError(f"{why}; nothing was changed")
        await voters.remove(store, leaving, servers)

    if not client.spec.etcd_servers:
        store_record.run(client.home, client.spec, remove)


def _delete_nodes(api: ApiClient, server: Server) -> None:
    """The controller manager then deletes their pods."""
    for node in api.send("GET", "/api/v1/nodes")["items"]:
        name = meta.name_of(node)
        is_joined = (name, meta.annotations(node).get(machines.ADDRESS)) == (server.name, server.address)
        if is_joined if server.number else re.fullmatch(machines.FIRST_MACHINE_NAMES, name):
            with suppress(Refused):
                api.send("DELETE", f"/api/v1/nodes/{name}")
