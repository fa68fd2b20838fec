"""Builds the images that a cluster file lists, with the user's own Docker or Podman."""

from __future__ import annotations

import shutil
import subprocess
import time
from collections.abc import Collection, Iterator
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Any

from cluster.cluster_file.description import Build
from cluster.errors import ClusterError
from cluster.lifecycle import tools
from component_base.program.redaction import secret_values
from control_plane.api import meta
from node.images.errors import InvalidName
from node.images.reference import normalise

_BUILDERS = ("docker", "podman")
_ASK_TIMEOUT_S = 60.0
_BUILD_TIMEOUT_S = 3600.0
_RESTARTABLE = ("Deployment", "StatefulSet", "DaemonSet")


def build(wanted: Build, scratch: Path) -> str:
    """Build an image that a cluster file lists with Docker or Podman, and return its ID. Raises ClusterError."""
    flags = [f"--tag={wanted.name}", f"--iidfile={scratch / 'id'}"]
    flags += [f"--file={wanted.dockerfile.absolute()}"] if wanted.dockerfile else []
    flags += [f"--target={wanted.target}"] if wanted.target else []
    flags += [f"--build-arg={each}" for each in wanted.args]
    flags += ["--load"] if _needs_load(builder()) else []
    flags.append(str(wanted.context.absolute()))
    hidden = secret_values(dict(each.partition("=")[::2] for each in wanted.args))  # a failed step is quoted
    tools.run(str(wanted), builder(), "build", *flags, timeout_s=_BUILD_TIMEOUT_S, hidden=hidden)
    return (scratch / "id").read_text().strip()


def _needs_load(program: str) -> bool:
    """Tell whether `docker build` needs the flag `--load`. It does with buildx, whose container driver
    otherwise keeps the image to itself; Docker's older builder refuses the flag."""
    return program == "docker" and b"--load" in tools.run("building an image", program, "build", "--help")


def save(wanted: Build, image_id: str, scratch: Path) -> Path:
    """Export a built image from Docker or Podman to a tar archive in `scratch`, and return its path. Podman
    is given the ID, so that its prefix `localhost/` stays out. Docker is given the name: with containerd's store,
    buildx may report the digest of the image's configuration, which Docker does not know as an ID."""
    image = normalise(wanted.name) if builder() == "docker" else image_id
    tools.run(str(wanted), builder(), "save", f"--output={scratch / 'image.tar'}", image)
    return scratch / "image.tar"


@cache
def builder() -> str:
    """Return "docker" or "podman", whichever is first found to work; Docker's client may be installed without
    an engine. Raises ClusterError."""
    for name in filter(shutil.which, _BUILDERS):
        with suppress(subprocess.TimeoutExpired):
            asked = subprocess.run(
                [name, "version"], capture_output=True, timeout=_ASK_TIMEOUT_S, check=False
            )
            if not asked.returncode:
                return name
    raise ClusterError(
        "building an image needs Docker or Podman, and neither `docker version` nor `podman version` works"
    )


def restart_patch() -> dict[str, Any]:
    """Return the patch that `kubectl rollout restart` sends to make a workload replace its pods."""
    now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    return {"spec": {"template": {"metadata": {"annotations": {"kubectl.kubernetes.io/restartedAt": now}}}}}


def is_outdated(workload: dict[str, Any], rebuilt: Collection[str]) -> bool:
    """Say whether a workload that can be restarted uses one of these images. Pure."""
    is_restartable = workload["apiVersion"] == "apps/v1" and workload["kind"] in _RESTARTABLE
    return is_restartable and uses(workload, rebuilt)


def uses(workload: dict[str, Any], images: Collection[str]) -> bool:
    """Say whether the template of a workload's pods has one of these images. Pure."""
    return any(each in images for each in _image_names_of(workload))


def _image_names_of(workload: dict[str, Any]) -> Iterator[str]:
    pod = meta.nested(workload, "spec", "template", "spec", default={})
    for container in (*(pod.get("initContainers") or ()), *(pod.get("containers") or ())):
        with suppress(InvalidName):
            yield normalise(str(container.get("image")))
