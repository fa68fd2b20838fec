"""A cluster of the last release is upgraded while it runs, and keeps its objects, its volumes and its pods."""

from __future__ import annotations

from pathlib import Path

import pytest

from cluster.home import Home
from tests.compatibility import contents, state
from tests.compatibility.release import LAST, is_known, unpack
from tests.compatibility.test_opens import check_workloads, lost
from tests.e2e.conftest import Cluster
from tests.support import kubectl as kubectls
from tests.support.kubectl import Kubectl
from tests.support.versions import Code


@pytest.mark.core
@pytest.mark.timeout(360)
@pytest.mark.skipif(not is_known(LAST), reason=f"the git history here does not reach {LAST}")
def test_up_upgrades_it_and_it_starts_again(tmp_path: Path) -> None:
    cluster, home = Cluster(tmp_path / "home"), Home(tmp_path / "home")
    kubectl = Kubectl(kubectls.newest(), cluster.kubeconfig, tmp_path / "cache", "shop")
    (checkout := tmp_path / "checkout").mkdir()
    released = Code(unpack(LAST, checkout))
    # Just after a release the two are the same code, and `up` would have nothing to do.
    (checkout / "cluster" / "released.py").touch()
    try:
        released.balsa(home, "up", *state.SIZE)
        released.balsa(home, "image", "set", "shop:1", "--", "sleep", "3600")
        state.fill(kubectl)
        before, pids = contents.read(cluster.home), set(released.pids(home).values())
        pids.discard(cluster.status()["supervisor_pid"])

        cluster.balsa("up")
        assert pids.isdisjoint(each["pid"] for each in cluster.status()["processes"])
        assert lost(before, cluster.home) == {}
        check_workloads(kubectl, starts=1)

        cluster.balsa("down", "--now")
        cluster.balsa("up")
        assert lost(before, cluster.home) == {}
        check_workloads(kubectl, starts=2)
    finally:
        cluster.balsa("down", "--now", check=False)
