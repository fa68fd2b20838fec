"""What the supervisor's process does before and after supervising: network, sockets, imports; and the end."""

from __future__ import annotations

import os
import sys
from dataclasses import asdict
from functools import partial
from typing import Any

from cluster.cluster_spec import ClusterSpec
from cluster.components import plan
from cluster.components.child import Child
from cluster.errors import ClusterError
from cluster.home import Home
from cluster.state import instances, ports, spec_file
from cluster.store_access import StoreAccess
from cluster.supervisor import fork, scope, store_members
from cluster.supervisor.autoscale import Numbers
from cluster.supervisor.network import ClusterNetwork
from cluster.supervisor.owner import Owner, delete_if_orphaned
from cluster.supervisor.renewal import Renewal, RenewingSupervisor
from store.component import logs

log = logs.get("supervisor")


def main(home: Home, spec: ClusterSpec, lock: int, exec_: bool) -> int:
    """Supervise a cluster until it is stopped, and return the exit status."""
    detach(home, lock)
    logs.setup(2, "text")
    network: ClusterNetwork | None = None
    owner = Owner.of(home)
    try:
        if loss := store_members.loss(home, spec):
            raise ClusterError(loss)
        unit = scope.settle(f"Balsa cluster in {home.root}")  # before anything is forked
        network = ClusterNetwork.create(home, spec)
        log.info("systemd scope", unit=unit)
        _supervise(home, spec, network, exec_, lock, owner)
    except ClusterError as error:
        log.error("cannot start", reason=error)
        return 1
    except Exception:
        log.exception("supervisor failed")
        return 1
    finally:
        if network is not None and home.is_still(lock):
            network.destroy()
            delete_if_orphaned(home, owner, lock)
    return 0


def _supervise(
    home: Home, spec: ClusterSpec, network: ClusterNetwork, exec_: bool, lock: int, owner: Owner | None
) -> None:
    made = _Made(home, spec, network)
    processes = made.processes()
    log.info("starting", processes=len(processes), network=network.mode, how=network.reason)

    def objection(process: plan.Process) -> str:
        return store_members.loss(home, made.spec) if process.component == "store" else ""

    RenewingSupervisor(
        Renewal(home, lambda: made.spec),
        home=home,
        children={each.name: Child(each) for each in processes},
        sockets=made.sockets,
        facts=made.facts,
        exec_=exec_,
        plan=made.processes_now,
        objection=objection,
        is_at_home=lambda: home.is_still(lock),
        owner=owner,
        numbers=made.numbers,
    ).run()


class _Made:
    """What the cluster is made of, and the sockets that its apiservers share."""

    def __init__(self, home: Home, spec: ClusterSpec, network: ClusterNetwork) -> None:
        self.spec = spec
        self.numbers = Numbers()
        self._home = home
        self._network = network
        self.facts: dict[str, Any] = {
            "network": network.mode,
            "network_reason": network.reason,
            "without_ipv6": network.without_ipv6(),
            "supervisor_pid": os.getpid(),
        }
        self.sockets = {"apiserver": ports.listen(spec.ports["apiserver"], "apiserver")}
        if network.api_socket is not None:
            self.sockets["fabric"] = network.api_socket
        self._listen_outside(spec)

    def processes(self) -> list[plan.Process]:
        network = self._network
        self.facts["etcd"] = asdict(StoreAccess.of(self._home, self.spec)) if self.spec.etcd_servers else None
        spec = network.possible(self.numbers.applied(self.spec))
        node_flags = partial(network.node_flags, ip_family=spec.ip_family)
        return plan.processes(
            spec, self._home, node_flags, network.advertise(self.spec), network.egress_flags()
        )

    def processes_now(self) -> list[plan.Process]:
        """Plan the processes from the stored specification. An API server keeps the socket of a previous port until
        it ends. Raises ClusterError."""
        spec = spec_file.load(self._home) or self.spec
        if (port := spec.ports["apiserver"]) != self.spec.ports["apiserver"]:
            previous, self.sockets["apiserver"] = self.sockets["apiserver"], ports.listen(port, "apiserver")
            previous.close()
        if spec.listen != self.spec.listen:
            self._listen_outside(spec)
        self.spec = spec
        absent = instances.absent(self._home)
        return [each for each in self.processes() if each.name not in absent]

    def _listen_outside(self, spec: ClusterSpec) -> None:
        """Raises PortTaken."""
        address, port = spec.outside()
        new = {"outside": ports.listen(port, "apiserver", address)} if address else {}
        if previous := self.sockets.pop("outside", None):
            previous.close()
        self.sockets.update(new)


def detach(home: Home, lock: int) -> None:
    """Let go of the terminal and of everything but the lock."""
    out = os.open(home.log_of("supervisor"), os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)
    null = os.open(os.devnull, os.O_RDONLY)
    sys.stdout.flush()
    sys.stderr.flush()
    os.dup2(null, 0)
    os.dup2(out, 1)
    os.dup2(out, 2)
    fork.close_others([lock])
