"""`balsa up --cluster-reset`: go on with this machine alone, after the store has lost its majority for good.

A new store of one member gets the data of its most up-to-date member. The revision is raised and the history
dropped, so that every client lists again. The roster gets a higher epoch, by which machines that come back learn
that they are out. The previous data stay in `store/`. A machine whose reset was killed after it wrote the roster
starts only by this command.
"""

from __future__ import annotations

import dataclasses
import os
import shutil
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from balsa_base.program import durability
from balsa_certs.errors import CertsError
from balsa_certs.kubeconfig import KubeConfig
from balsa_launcher.client import ApiClient, ClusterClient, Refused
from balsa_launcher.cluster_spec import SHARED_MEMBER, STORE_PEERS, ClusterSpec, member_name
from balsa_launcher.errors import ClusterError
from balsa_launcher.home import Home
from balsa_launcher.lifecycle.progress import Progress
from balsa_launcher.lifecycle.store_reset import REVISION_BUMP, newest_state
from balsa_launcher.machines import plan, steps
from balsa_launcher.machines.plan import Act, Step
from balsa_launcher.state import pki, roster, spec_file
from balsa_store.backup import etcd_restore, recovery
from balsa_store.cli import snapshot_command
from balsa_store.mvcc.snapshot import Damaged
from balsa_store.raft.errors import StorageError
from balsa_store.raft.membership import Membership

_PREVIOUS = ".before-reset"
_LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases"
_OF_CONTROL_PLANE = (
    "kube-controller-manager",
    "kube-scheduler",
    "balsa-machine-admission",
    "balsa-ingress-controller",
)


def reset(home: Home, progress: Progress) -> None:
    """Make this machine the only one of the control plane, with a new one-member store built from its own
    data, and leave it stopped. Raises ClusterError."""
    spec = _load_resettable_spec(home)
    actions = {Act.BUILD_STORE: _build_single_member_store, Act.INSTALL_STORE: _install}
    own = {act: partial(_with_lock, action, home, spec) for act, action in actions.items()}
    steps.Command(ClusterClient(home, spec), progress).run(plan.reset, own)
    progress.done("store reset")
    if lost := ", ".join(each.name for each in spec.other_servers()):
        progress.say(f"this machine goes on without {lost}; what only they had written is lost")


def free_leases(home: Home) -> None:
    """After a cluster reset, delete the leader election Leases that processes of the lost machines hold, so
    that this machine's take over at once. A leader that was losing the store may have made its Lease last a
    minute. Raises ClusterError."""
    api, own = ApiClient(KubeConfig.load(home.admin)), roster.load(home).servers[0].name
    for lease in api.send("GET", _LEASES)["items"]:
        holder, name = lease["spec"].get("holderIdentity") or "", lease["metadata"]["name"]
        if name in _OF_CONTROL_PLANE and own not in (holder, holder.partition("/")[0]):
            with suppress(Refused):  # this machine has taken it meanwhile
                unchanged = {"resourceVersion": lease["metadata"]["resourceVersion"]}
                api.send("DELETE", f"{_LEASES}/{name}", {"preconditions": unchanged})


def _load_resettable_spec(home: Home) -> ClusterSpec:
    spec = spec_file.load(home)
    refusal = "--cluster-reset is for Balsa's own store on several machines; nothing was changed"
    if spec is None or not spec.role.is_server:
        raise ClusterError(refusal)
    if spec.etcd_servers:
        raise ClusterError(refusal)
    try:
        pki.ensure(home, spec)
    except (OSError, CertsError) as error:
        raise ClusterError(f"--cluster-reset cannot ask the other machines: {error}") from error
    return spec


def _with_lock(
    action: Callable[[Home, ClusterSpec, Step], None], home: Home, spec: ClusterSpec, step: Step
) -> None:
    """Run a step while holding the state directory's lock, so that nothing starts while the store's files
    change.
    """
    lock = home.take_lock()
    try:
        action(home, spec, step)
    except (OSError, StorageError, Damaged) as error:
        raise ClusterError(f"cannot reset the store: {error}; see docs/guides/store-recovery.md") from error
    finally:
        os.close(lock)


def _build_single_member_store(home: Home, spec: ClusterSpec, step: Step) -> None:
    assert step.roster is not None
    own, epoch, present = spec.own_server(), step.roster.epoch, home.stores / SHARED_MEMBER
    if (machine := newest_state(home, spec)) is None:
        machine, _, _ = recovery.load(present if present.exists() else present.with_suffix(_PREVIOUS))
    etcd_restore.bump_revision(machine, REVISION_BUMP)
    shutil.rmtree(new := roster.reset_store(home, epoch), ignore_errors=True)
    peers = {member_name(own): [spec.url_of(own, STORE_PEERS)]}
    token = dataclasses.replace(spec, epoch=epoch).store_token()
    snapshot_command.write_member(new, machine, Membership.initial(peers, token))
    durability.sync_directory(home.stores)


def _install(home: Home, spec: ClusterSpec, _: Step) -> None:
    """Replace this machine's store data with the one-member store that a cluster reset has built, and keep
    the old data beside it. Data kept by an earlier reset are deleted, since the present store was made from
    them."""
    for directory in (home.stores / name for name in spec.store_names()):
        if directory.exists():
            shutil.rmtree(directory.with_suffix(_PREVIOUS), ignore_errors=True)
            directory.rename(directory.with_suffix(_PREVIOUS))
    spec_file.write(home, dataclasses.replace(spec.with_counts({"stores": 1}), joining=[]))
    roster.reset_store(home, roster.load(home).epoch).rename(home.stores / SHARED_MEMBER)
    durability.sync_directory(home.stores)
