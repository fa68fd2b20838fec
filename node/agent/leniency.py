"""Records a Warning Event when the agent spares a pod something that a kubelet would do to it.

Earlier releases behaved in these ways, so programs may rely on them. See `control_plane.api.differences`.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path

from control_plane.api.differences import REASON
from control_plane.api.meta import Object
from control_plane.api.register.nodes import (
    ENDED_CONTAINER_IN_NEW_SANDBOX,
    GROUP_OF_IMAGE_USER,
    INIT_CONTAINER_OUT_OF_MEMORY,
    KEPT_LOG,
    MEMORY_VOLUME_ON_DISK,
    MODE_OF_VOLUME_ROOT,
    POD_IP_DURING_POST_START,
    PRE_STOP_WITHOUT_GRACE_PERIOD,
    SHORTENED_GRACE_PERIOD,
    STOP_DURING_POST_START,
)
from node.agent import hooks
from node.agent.outcome import DEADLINE_MESSAGE
from node.agent.parts import Parts
from node.agent.pod_spec import (
    containers_by_role,
    grace_s,
    host_network,
    init_containers,
    is_deleting,
    is_sidecar,
    main_containers,
)
from node.agent.stopper import QUICK_STOP_ANNOTATION
from node.agent.view import Outcome, View, has_exited, is_running
from node.runtime.interface import ContainerConfig, ContainerStatus, ImageStatus, SandboxStatus

_WAITING_HOOK_S = 2.0  # A hook that takes this long has probably waited for something.


def pod_stops(parts: Parts, view: View) -> None:
    """Warn if the pod's stop interrupts a postStart hook."""
    for _, container in containers_by_role(view.pod):
        name = container["name"]
        if name in view.starting and is_running(view.latest(name)) and _has_active_post_start(container):
            text = STOP_DURING_POST_START.warning(name=name)
            parts.warn(view.pod, REASON, text, name)


def pod_ends(parts: Parts, view: View, outcome: Outcome) -> None:
    """Warn of preStop hooks in a pod that ends by itself. Only for a deletion or an eviction does a kubelet raise a
    grace period of 0 to a second."""
    if (
        grace_s(view.pod)
        or is_deleting(view.pod)
        or view.gone
        or outcome.message not in ("", DEADLINE_MESSAGE)
    ):
        return
    for _, container in containers_by_role(view.pod):
        name = container["name"]
        if hooks.of(container, "preStop") and is_running(view.latest(name)):
            text = PRE_STOP_WITHOUT_GRACE_PERIOD.warning(name=name)
            parts.warn(view.pod, REASON, text, name)


def first_post_start_ended(parts: Parts, pod: Object, container: Object, took_s: float) -> None:
    """Warn if a hook may have waited for the pod's address. A kubelet reports it only after its first starts."""
    if took_s < _WAITING_HOOK_S or host_network(pod) or not _has_active_post_start(container):
        return
    if container in (init_containers(pod)[:1] or main_containers(pod)):
        name = container["name"]
        text = POD_IP_DURING_POST_START.warning(name=name)
        parts.warn(pod, REASON, text, name)


def _has_active_post_start(container: Object) -> bool:
    hook = hooks.of(container, "postStart") or {}
    return "exec" in hook or "httpGet" in hook


def stop_shortened(parts: Parts, pod: Object, name: str) -> None:
    if QUICK_STOP_ANNOTATION not in (pod["metadata"].get("annotations") or {}):
        text = SHORTENED_GRACE_PERIOD.warning(name=name)
        parts.warn(pod, REASON, text, name)


def sandbox_begins(parts: Parts, view: View) -> None:
    """Warn of containers that only a kubelet runs again in a new sandbox. After init containers, it does not."""
    if init_containers(view.pod):
        return
    for container in main_containers(view.pod):
        name = container["name"]
        if container.get("restartPolicy") == "Never" and has_exited(view.latest(name)):
            text = ENDED_CONTAINER_IN_NEW_SANDBOX.warning(name=name)
            parts.warn(view.pod, REASON, text, name)


def check_image_group(parts: Parts, pod: Object, config: ContainerConfig, image: ImageStatus) -> None:
    if image.changes_group and config.security.run_as_user is None and config.security.run_as_group is None:
        text = GROUP_OF_IMAGE_USER.warning(name=config.name)
        parts.warn(pod, REASON, text, config.name)


def check_ssh_directory(parts: Parts, pod: Object, config: ContainerConfig) -> None:
    """Warn of a whole Secret, ConfigMap or projected volume that serves as the directory of `authorized_keys`."""
    for mount in config.mounts:
        if Path(mount.container_path).name == ".ssh" and os.path.lexists(
            f"{mount.host_path}/..data/authorized_keys"
        ):
            text = MODE_OF_VOLUME_ROOT.warning(path=mount.container_path)
            parts.warn(pod, REASON, text, config.name)


def check_memory_volumes(parts: Parts, pod: Object, container: Object, sandbox: SandboxStatus) -> None:
    """Warn of a container's memory-backed volumes that are on disk, because the sandbox began without them."""
    in_memory = {Path(volume.host_path).name for volume in sandbox.config.memory_volumes}
    on_disk = {mount["name"] for mount in container.get("volumeMounts") or ()} - in_memory
    for volume in pod["spec"].get("volumes") or ():
        if volume["name"] in on_disk and (volume.get("emptyDir") or {}).get("medium") == "Memory":
            text = MEMORY_VOLUME_ON_DISK.warning(volume=volume["name"])
            parts.warn(pod, REASON, text, container["name"])


def container_ended(parts: Parts, pod: Object, ended: ContainerStatus) -> None:
    """Warn if an init container has succeeded although one of its processes ran out of memory."""
    name = ended.config.name
    if (
        ended.reason == "OOMKilled"
        and ended.exit_code == 0
        and any(container["name"] == name and not is_sidecar(container) for container in init_containers(pod))
    ):
        text = INIT_CONTAINER_OUT_OF_MEMORY.warning(name=name)
        parts.warn(pod, REASON, text, name)


def log_is_read(
    parts: Parts, pod: Object, read: ContainerStatus, runs: Sequence[ContainerStatus], has_pod_ended: bool
) -> None:
    """Warn if a kubelet would have removed the container whose log is read. `runs` are the pod's containers."""
    name = read.config.name
    is_superseded = any(
        run.config.name == name and run.config.attempt > read.config.attempt and has_exited(run)
        for run in runs
    )
    if has_pod_ended:
        is_removed = is_superseded or (is_deleting(pod) and bool(pod["metadata"].get("finalizers")))
    else:
        is_removed = is_superseded and any(container["name"] == name for container in init_containers(pod))
    if is_removed:
        parts.warn(pod, REASON, KEPT_LOG.warning(name=name), name)
