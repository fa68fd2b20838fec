"""`--strict` turns off the differences that only gain speed, also in a cluster that is running already."""

import time

from tests.e2e.conftest import Cluster

LEASE = ("get", "lease", "kube-scheduler", "-nkube-system", "-ojsonpath={.spec.holderIdentity}")


def test_a_standby_waits_until_the_lease_of_a_dead_leader_expires(tmp_path):
    cluster = Cluster(tmp_path / "home")
    try:
        cluster.balsa("up", "--stores=1", "--apiservers=1", "--schedulers=2", "--nodes=1")
        cluster.balsa("up", "--strict")
        leader = cluster.kubectl(*LEASE).strip()
        began_s = time.monotonic()
        cluster.balsa("kill", leader, "--for=5m", "--no-wait")
        standby = ({"scheduler-1", "scheduler-2"} - {leader}).pop()
        holds = f"--for=jsonpath={{.spec.holderIdentity}}={standby}"
        cluster.kubectl("wait", "lease/kube-scheduler", "-nkube-system", holds, "--timeout=60s")
        assert time.monotonic() - began_s > 10
    finally:
        cluster.balsa("down", "--now", check=False)
