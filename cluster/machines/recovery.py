"""`balsa up --cluster-reset`: go on with this machine alone, after the store has lost its majority for good.

Its member becomes the only one of a new store. The revision is raised and the history dropped, so that every client
lists again. The roster gets a higher epoch, by which machines that come back learn that they are out. The previous
data stay in `store/`, and the command can be repeated after a kill.
"""

from __future__ import annotations

import dataclasses
import os
import shutil
from contextlib import suppress

import msgspec

from certs.kubeconfig import KubeConfig
from cluster import machine_status, stop
from cluster.client import ApiClient, ClusterClient, Refused
from cluster.cluster_spec import SHARED_MEMBER, STORE_PEERS, ClusterSpec, member_name
from cluster.errors import ClusterError
from cluster.home import Home
from cluster.lifecycle.progress import Progress
from cluster.state import pki, roster, spec_file
from store.api import etcd_restore, recovery, snapshot_command
from store.raft.errors import StorageError
from store.raft.membership import Membership

REVISION_BUMP = 1_000_000_000  # more than the lost machines can have written that this one has not seen
_PREVIOUS = ".before-reset"
_LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases"
_OF_CONTROL_PLANE = (
    "kube-controller-manager",
    "kube-scheduler",
    "balsa-machine-admission",
    "balsa-ingress-controller",
)


def reset(home: Home, progress: Progress) -> None:
    """Leave the machine stopped, as the only one of the control plane. Raises ClusterError."""
    spec = _checked(home)
    with progress.during("stopping"):
        stop.stop(home)
    lock = home.take_lock()
    try:
        _reset(home, spec)
    except (OSError, StorageError) as error:
        raise ClusterError(f"cannot reset the store: {error}; see docs/guides/store-recovery.md") from error
    finally:
        os.close(lock)
    progress.done("store reset")
    if lost := ", ".join(each.name for each in spec.other_servers()):
        progress.say(f"this machine goes on without {lost}; what only they had written is lost")


def free_leases(home: Home) -> None:
    """Delete the Leases of the lost machines' processes, in the cluster that runs again. A leader that was losing
    the store may have made its Lease last a minute. Raises ClusterError."""
    api, own = ApiClient(KubeConfig.load(home.admin)), roster.load(home).servers[0].name
    for lease in api.send("GET", _LEASES)["items"]:
        holder, name = lease["spec"].get("holderIdentity") or "", lease["metadata"]["name"]
        if name in _OF_CONTROL_PLANE and own not in (holder, holder.partition("/")[0]):
            with suppress(Refused):  # this machine has taken it meanwhile
                unchanged = {"resourceVersion": lease["metadata"]["resourceVersion"]}
                api.send("DELETE", f"{_LEASES}/{name}", {"preconditions": unchanged})


def _checked(home: Home) -> ClusterSpec:
    spec = spec_file.load(home)
    if spec is None or spec.machine is None or spec.etcd_servers:
        raise ClusterError(
            "--cluster-reset is for Balsa's own store on several machines; nothing was changed"
        )
    pki.ensure(home, spec)
    if spec.is_removed:
        raise ClusterError("--cluster-reset: the cluster goes on without this machine; nothing was changed")
    with_leader = [
        each.name for each in machine_status.survey(ClusterClient(home, spec)) if each.store == "leader"
    ]
    if with_leader:
        raise ClusterError(
            f"--cluster-reset: the store has a leader on {with_leader[0]}, and nothing was changed; "
            "`balsa leave MACHINE` removes a lost machine"
        )
    return spec


def _reset(home: Home, spec: ClusterSpec) -> None:
    own, before = spec.own_server(), roster.load(home)
    present = home.stores / SHARED_MEMBER
    previous, new = present.with_suffix(_PREVIOUS), present.with_suffix(".new")
    machine, _, _ = recovery.load(present if present.exists() else previous)
    etcd_restore.bump_revision(machine, REVISION_BUMP)
    shutil.rmtree(new, ignore_errors=True)
    peers = {member_name(own): [spec.url_of(own, STORE_PEERS)]}
    snapshot_command.write_member(
        new,
        machine,
        Membership.initial(peers, dataclasses.replace(spec, epoch=before.epoch + 1).store_token()),
    )
    roster.write(home, msgspec.structs.replace(before, epoch=before.epoch + 1, servers=(own,)))
    for directory in (home.stores / name for name in spec.store_names()):
        if directory.exists():
            shutil.rmtree(directory.with_suffix(_PREVIOUS), ignore_errors=True)
            directory.rename(directory.with_suffix(_PREVIOUS))
    spec_file.write(home, dataclasses.replace(spec.with_counts({"stores": 1}), joining=[]))
    new.rename(present)
