"""The machines of the local cloud, as the launcher sees them: each is the process of a node, with its pods.

What is stopped or deleted is in a file that the cloud-controller-manager reads too. The supervisor does not run it.
"""

from __future__ import annotations

import time

from cluster import control, rollout
from cluster.asking import Asker
from cluster.cluster_spec import ClusterSpec
from cluster.components import cloud_controller_manager
from cluster.errors import ClusterError
from cluster.home import Home
from cluster.progress import Progress
from control_plane.cloud.local import state as states
from control_plane.cloud.local.state import State
from node.runtime.leftovers import end_pods
from store.component.overload import Deadline

POLL_INTERVAL_S = 0.05
STOP_TIMEOUT_S = 30.0
DELETION_TIMEOUT_S = 15.0


def load(home: Home) -> State:
    """Raises ClusterError."""
    path = cloud_controller_manager.cloud_config(home)
    try:
        return states.load(path)
    except (ValueError, OSError) as error:
        raise ClusterError(
            f"{path} is damaged ({error}); delete it, and all instances run without faults"
        ) from error


def save(home: Home, state: State) -> None:
    states.save(cloud_controller_manager.cloud_config(home), state)


def absent(home: Home) -> set[str]:
    """The nodes that do not run."""
    return set(load(home).instances)


def remarks(home: Home) -> list[str]:
    """For `balsa status`, which does not show them."""
    how = {
        states.STOPPED: "is off; `balsa cloud start {}` turns it on",
        states.DELETED: "was removed; `balsa up` brings it back",
    }
    return [
        f"{name} {how[state].format(name)}" for name, state in load(home).instances.items() if state in how
    ]


def restore(home: Home) -> None:
    """All are to run. Faults stay."""
    state = load(home)
    for name in state.instances:
        state = state.with_instance(name, "")
    save(home, state)


def stop(home: Home, name: str) -> None:
    """As if its power had failed: neither the node nor its pods hear of it. Raises ClusterError."""
    state = load(home)
    if name not in state.instances:
        save(home, state.with_instance(name, states.STOPPED))
    control.call(home, {"op": "change", "process": name})
    deadline = Deadline(STOP_TIMEOUT_S)
    while any(row["name"] == name for row in control.call(home, {"op": "status"})["processes"]):
        if deadline.has_passed():
            raise ClusterError(f"{name} does not end; its log is {home.log_of(name)}")
        time.sleep(POLL_INTERVAL_S)
    end_pods(home.nodes / name)


def start(home: Home, spec: ClusterSpec, name: str, progress: Progress) -> None:
    """Raises ClusterError."""
    save(home, load(home).with_instance(name, ""))
    control.call(home, {"op": "change", "process": name})
    rollout.wait(home, Asker(home, spec), name, progress)


def delete(home: Home, spec: ClusterSpec, name: str) -> bool:
    """Whether its Node is gone too. Its disk stays: trying out failures loses no data. Raises ClusterError."""
    stop(home, name)
    save(home, load(home).with_instance(name, states.DELETED))
    ask, deadline = Asker(home, spec), Deadline(DELETION_TIMEOUT_S)
    while not deadline.has_passed():
        nodes, _ = ask.api(f"/api/v1/nodes?fieldSelector=metadata.name%3D{name}")
        if nodes is not None and not nodes["items"]:
            return True
        time.sleep(POLL_INTERVAL_S)
    return False
