"""The model and the stand-ins of `make sim-edits` do what a real cluster, Helm and Kustomize do."""

from __future__ import annotations

import shutil

import pytest

from cluster.home import Home
from tests.e2e.conftest import Cluster
from tests.sim.edits.simulation import Simulation, modelled
from tests.sim.edits.worlds import Real

SMALL = ("--stores=1", "--apiservers=1", "--schedulers=1", "--controller-managers=1", "--nodes=1")
# A renamed Ingress, a move into the chart, and a new selector. None kills Helm, which only the stand-in allows.
SEEDS = (110, 131, 145)


@pytest.mark.long
@pytest.mark.timeout(900)
@pytest.mark.parametrize("seed", SEEDS)
def test_a_seed_leaves_the_same_objects_on_a_real_cluster(tmp_path, seed):
    if not (shutil.which("helm") and shutil.which("kubectl")):
        pytest.skip("helm is not installed")
    expected, cluster = modelled(seed), Cluster(tmp_path / "home")
    try:
        cluster.balsa("up", *SMALL)
        with pytest.MonkeyPatch.context() as patch:
            report = Simulation(seed, Real(patch, tmp_path / "project", Home(cluster.home))).run()
    finally:
        cluster.balsa("down", "--now", "--delete", check=False)
    assert not report.violation, "\n".join([*report.trace, str(report)])
    assert (report.outlines, report.counts) == (expected.outlines, expected.counts), "\n".join(report.trace)
