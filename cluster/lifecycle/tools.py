"""Runs the user's own kubectl and helm for kustomizations and Helm charts."""

from __future__ import annotations

import os
import shutil
import subprocess
from functools import cache
from pathlib import Path

from cluster.cluster_file.description import Chart
from cluster.errors import ClusterError
from cluster.home import Home

KUSTOMIZATIONS = ("kustomization.yaml", "kustomization.yml", "Kustomization")
_TIMEOUT_S = 600.0
_MAX_ERROR_CHARS = 2000


@cache
def kustomized(directory: Path) -> bytes:
    """Return the objects of a kustomization. Raises ClusterError."""
    return run(str(directory), "kubectl", "kustomize", str(directory.absolute()))


@cache
def templated(chart: Chart) -> bytes:
    """Return what a chart would install, without its hooks for tests. Raises ClusterError."""
    return run(str(chart), "helm", "template", "--skip-tests", *_chart_arguments(chart))


def install(home: Home, chart: Chart) -> None:
    """Install or upgrade a release. Raises ClusterError."""
    flags = ("--install", "--create-namespace", f"--kubeconfig={home.admin}")
    run(str(chart), "helm", "upgrade", *flags, *_chart_arguments(chart))


def _chart_arguments(chart: Chart) -> list[str]:
    flags = [f"--namespace={chart.namespace}", *(f"--values={each.absolute()}" for each in chart.values)]
    flags += [f"--{name}={value}" for name in ("version", "repo") if (value := getattr(chart, name))]
    return [*flags, "--", chart.release, chart.source]


def run(what: str, program: str, *arguments: str, timeout_s: float = _TIMEOUT_S) -> bytes:
    """Return the output of a program of the user's. Raises ClusterError."""
    if not shutil.which(program):
        raise ClusterError(f"{what} needs {program}, which is not on the PATH")
    # These would send helm to another server or context than its kubeconfig has.
    environment = {name: value for name, value in os.environ.items() if not name.startswith("HELM_KUBE")}
    try:
        done = subprocess.run(
            [program, *arguments], stdin=subprocess.DEVNULL, capture_output=True, timeout=timeout_s,
            env=environment, check=False,
        )  # fmt: skip
    except subprocess.TimeoutExpired:
        raise ClusterError(f"{program} has not finished {what} within {timeout_s:.0f} s") from None
    if done.returncode:
        why = done.stderr.decode(errors="replace").strip()[-_MAX_ERROR_CHARS:]
        raise ClusterError(f"{program} fails for {what}: {why}")
    return done.stdout
