"""The tests that `fixtures` times, in this order. They do almost nothing, so their time is that of the fixtures."""

import os

import pytest

from balsa_cluster import Cluster
from balsa_launcher.home import Home
from bench.cluster.waits import contents


def _fill(cluster: Cluster) -> None:
    contents.write_keys(Home(cluster.kubeconfig.parent), int(os.environ["BENCH_SIZE"]))


@pytest.fixture(scope="module")
def full_cluster(balsa_cluster: Cluster) -> None:
    _fill(balsa_cluster)


@pytest.fixture(scope="module")
def full_store(balsa_store_cluster: Cluster) -> None:
    _fill(balsa_store_cluster)


@pytest.mark.usefixtures("balsa_store_cluster")
def test_balsa_store_cluster_starts() -> None: ...


@pytest.mark.usefixtures("full_store")
def test_untimed_filling_of_the_store() -> None: ...


@pytest.mark.usefixtures("balsa_store")
def test_balsa_store() -> None: ...


@pytest.mark.usefixtures("balsa_cluster")
def test_balsa_cluster_starts() -> None: ...


@pytest.mark.usefixtures("full_cluster")
def test_untimed_filling_of_the_cluster() -> None: ...


@pytest.mark.usefixtures("balsa_cluster")
def test_balsa_cluster() -> None: ...


@pytest.mark.usefixtures("balsa_namespace")
def test_balsa_namespace() -> None: ...


def test_both_clusters_stop() -> None: ...
