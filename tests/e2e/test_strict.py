"""`--strict` turns off the differences that only gain speed, also in a cluster that is running already."""

import shutil
import time
from pathlib import Path

from tests.e2e.conftest import Cluster
from tests.support.kubectl import Kubectl

LEASE = ("get", "lease", "kube-scheduler", "-ojsonpath={.spec.holderIdentity}")


def test_a_standby_waits_until_the_lease_of_a_dead_leader_expires(tmp_path):
    cluster = Cluster(tmp_path / "home")
    kubectl = Kubectl(Path(shutil.which("kubectl")), cluster.kubeconfig, tmp_path / "cache", "kube-system")
    try:
        cluster.balsa("up", "--stores=1", "--apiservers=1", "--schedulers=2", "--nodes=1")
        cluster.balsa("up", "--strict")
        leader = kubectl(*LEASE).strip()
        began_s = time.monotonic()
        cluster.balsa("kill", leader, "--for=5m", "--no-wait")
        standby = ({"scheduler-1", "scheduler-2"} - {leader}).pop()
        holds = f"--for=jsonpath={{.spec.holderIdentity}}={standby}"
        kubectl("wait", "lease/kube-scheduler", holds, "--timeout=60s")
        assert time.monotonic() - began_s > 10
    finally:
        cluster.balsa("down", "--now", check=False)
