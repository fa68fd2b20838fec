"""A case: one pod with one image. What its script prints is its termination message, which no runtime loses."""

import tarfile
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from tests.node.images.build import Entry

Obj = dict[str, Any]

MACHINE = "@MACHINE@"  # stands for a directory that the test has made on the machine
REPORT = "/dev/termination-log"
WHO = "id; grep ^Groups /proc/self/status; echo HOME=$HOME"
VARIABLES = r"tr '\0' '\n' </proc/$$/environ | grep -v ^KUBERNETES_ | sort"
CAPABILITIES = "grep -E '^(Cap|NoNewPrivs|Seccomp:)' /proc/self/status"
WAIT = "echo up >&9; while :; do sleep 0.2; done"  # 9 is the log: see `reporting`

NO_DEVICES = "Balsa has no device cgroup, and mounts with nodev instead; volumes have nosuid too"


@dataclass(frozen=True)
class Case:
    id: str
    script: str = ""  # none: the image's command, or that of `container`
    image: Obj = field(default_factory=dict)  # its configuration
    layers: Sequence[Sequence[Entry]] = ()  # above busybox
    container: Obj = field(default_factory=dict)
    pod: Obj = field(default_factory=dict)
    is_deleted: bool = False  # once it has logged "up"
    shows: str = ""  # in what became of it on Balsa: for rules of the agent, which both runtimes share
    differs: str = ""  # why the two differ on purpose; see docs/maintainers/small-differences.md


def shell(script: str) -> list[str]:
    """Make the command that runs a script in the first process. Kubernetes takes `$$` for one `$`."""
    return ["/bin/sh", "-c", script.replace("$", "$$")]


def reporting(script: str) -> list[str]:
    return shell(f"exec 9>&1 >>{REPORT} 2>&1\n{script}")


def helper(name: str, script: str, **fields: Any) -> Obj:
    """Make another container of the pod, with the same image."""
    return {"name": name, "command": reporting(script), **fields}


def link(target: str) -> Obj:
    return {"type": tarfile.SYMTYPE, "linkname": target, "mode": 0o777}


def program(text: str, mode: int = 0o755) -> Obj:
    return {"data": text.encode(), "mode": mode}


def directory(mode: int = 0o755, owner: int = 0) -> Obj:
    return {"type": tarfile.DIRTYPE, "mode": mode, "uid": owner, "gid": owner}


def modes(*paths: str) -> str:
    return f"stat -c '%n %F %a %u:%g' {' '.join(paths)}"


def mounted(*paths: str) -> str:
    """Make a script that prints the options of those mount points."""
    return "; ".join(f"""awk '$5 == "{path}" {{print $5, $6}}' /proc/self/mountinfo""" for path in paths)
