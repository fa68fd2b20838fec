"""A checkout is updated while its cluster runs: commands warn, and `balsa up` restarts it with today's code."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from certs.kubeconfig import KubeConfig
from cluster.client import ApiClient
from cluster.home import Home
from tests.compatibility.release import SECOND, THIRD, is_known, unpack
from tests.e2e.conftest import Cluster
from tests.support import leftovers
from tests.support.versions import PACKAGES, ROOT, Code

SMALL = ("--stores=1", "--apiservers=1", "--schedulers=0", "--controller-managers=1", "--nodes=1")
CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"


@pytest.mark.timeout(360)
@pytest.mark.parametrize("commit", [SECOND, THIRD])
def test_up_restarts_a_cluster_of_an_earlier_release(commit: str, tmp_path: Path) -> None:
    if not is_known(commit):
        pytest.skip(f"the git history here does not reach {commit}")
    cluster, home = Cluster(tmp_path / "home"), Home(tmp_path / "home")
    (checkout := tmp_path / "checkout").mkdir()
    try:
        Code(unpack(commit, checkout)).balsa(home, "up", *SMALL)
        ApiClient(KubeConfig.load(home.admin)).send("POST", CONFIG_MAPS, {"metadata": {"name": "kept"}})
        for package in PACKAGES:
            shutil.rmtree(checkout / package, ignore_errors=True)  # a release has fewer
            (checkout / package).symlink_to(ROOT / package)

        assert "the cluster runs another version of Balsa" in cluster.balsa("status")
        assert "an earlier release of Balsa runs this cluster" in cluster.balsa(
            "chaos", "inject", "pause", "node", check=False
        )
        assert "nothing was changed" in cluster.balsa("up", "--flag=node=--no-such-flag", check=False)
        assert home.is_running()
        assert "runs an earlier release of Balsa; restarting it" in cluster.balsa("up")
        assert "another version" not in cluster.balsa("status")
        assert ApiClient(KubeConfig.load(home.admin)).find(f"{CONFIG_MAPS}/kept")
    finally:
        cluster.balsa("down", check=False)
    assert leftovers.of_cluster(cluster.home) == []
