"""How each side is started and spoken to."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import NamedTuple

from tests.conformance.client import Client
from tests.control_plane.apiserver.harness import Harness, stop

FLAGS = (
    "--authorization-mode=Node,RBAC",
    "--service-cluster-ip-range=10.96.0.0/16",
    "--allow-privileged=true",
)


class Sides(NamedTuple):
    real: Harness
    ours: Harness


class Kubernetes(Harness):
    """kube-apiserver, with the flags and certificates that Balsa's gets."""

    def _spawn(self, name: str, argv: list[str]) -> subprocess.Popen[bytes]:
        if name == "apiserver":
            issuer = "--service-account-issuer=https://kubernetes.default.svc.cluster.local"
            flags = [each for each in argv if each.startswith("--")]
            argv = ["kube-apiserver", *flags, issuer, "--endpoint-reconciler-type=none"]
        return super()._spawn(name, argv)


def client_of(side: Harness, protobuf: bool = False) -> closing[Client]:
    return closing(Client(side.directory / "pki" / "admin.kubeconfig", dynamic=not protobuf))


@contextmanager
def controller_manager(side: Harness) -> Iterator[None]:
    pki = side.directory / "pki"
    if isinstance(side, Kubernetes):
        program = ["kube-controller-manager", f"--flex-volume-plugin-dir={side.directory}/plugins"]
    else:
        program = [sys.executable, "-m", "cluster.cli", "controller-manager"]
    flags = [
        *(f"--kubeconfig={pki}/admin.kubeconfig", "--use-service-account-credentials=true"),
        *("--leader-elect=false", "--secure-port=0", f"--root-ca-file={pki}/ca.crt"),
        f"--service-account-private-key-file={pki}/sa.key",
        "--node-monitor-grace-period=1h",
    ]
    with (side.directory / "controller-manager.log").open("ab") as log:
        process = subprocess.Popen([*program, *flags], stdout=log, stderr=log)
    try:
        yield
    finally:
        stop(process)
