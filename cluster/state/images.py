"""Which images of a cluster run this machine's programs instead of files of their own."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import cache
from typing import Any

from cluster import control
from cluster.errors import ClusterError
from cluster.home import Home
from cluster.state import spec_file
from cluster.wording import some
from node.offline import is_offline
from node.runtime.process import decisions

_OWN_RUNTIME = "process://"  # begins the id of a container; simulated nodes run nothing


def decided_for_host(home: Home) -> dict[str, str]:
    """Return the images for which the running cluster could reach no registry, each with the reason. Their
    containers run the host's programs instead."""
    if not (home.images / decisions.FOLDER).exists():
        return {}
    try:
        status = control.call(home, {"op": "status"})
    except ClusterError:
        return {}
    return decisions.on_host(home.images, status["supervisor_pid"], status.get("run", ""))


def host_files_check(home: Home) -> Callable[[str], bool]:
    """Return a function that tells, for an image name, whether its containers run the host's own programs
    because the cluster has no files of that image."""
    from node.images.store import Store, directory  # these are slow to import
    from node.runtime.interface import ImageError
    from node.runtime.process import set_images

    store = Store(directory(), home.images)
    on_host = decided_for_host(home)

    def check(image: str) -> bool:
        try:
            reference = set_images.normalise(image)
            own = set_images.find(home.images, reference)
        except ImageError:
            return False
        if own is not None:
            return not own.layers
        return reference in on_host or store.name_of(reference) is None

    return check


def standing_in(home: Home, pods: Iterable[dict[str, Any]]) -> str:
    """Return a remark that names those images of the pods whose containers run the host's own programs
    instead of the image's files, or "" if there are none."""
    check = cache(lambda: host_files_check(home))  # it is made only if a container runs
    return remark(pods, lambda image: check()(image))


def remark(pods: Iterable[dict[str, Any]], runs_host_files: Callable[[str], bool]) -> str:
    """Name the images for which containers run this machine's programs, or return ""."""
    statuses = (each for pod in pods for each in pod["status"].get("containerStatuses") or ())
    started = (each for each in statuses if each.get("containerID", "").startswith(_OWN_RUNTIME))
    names = sorted(
        filter(runs_host_files, {each["image"] for each in started if "sha256:" not in each["imageID"]})
    )
    return f"containers run the programs of this machine in place of {some(names)}" if names else ""


def situation(home: Home) -> str:
    """Return what a user should know about where images come from, or "" if nothing is unusual."""
    if is_offline():
        spec = spec_file.load(home)
        must_pull = spec is not None and spec.flag_value("node", "--pull", "") == "always"
        return (
            "BALSA_OFFLINE is set: only registries on this machine are asked. A container whose image is missing "
            + ("does not start" if must_pull else "runs this machine's programs instead")
            + "; see `balsa image --help`"
        )
    if names := decided_for_host(home):
        return (
            f"no registry could be reached for {', '.join(names)}: their containers run the programs of this "
            "machine until the next `balsa up`"
        )
    return ""
