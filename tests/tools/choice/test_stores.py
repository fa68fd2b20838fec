"""Every command, the Python client and the checks of chaos find the same store, or refuse."""

import os
from unittest import mock

import pytest

from balsa_cluster.store import Unavailable, connection
from balsa_launcher.errors import ClusterError, NotRunning
from balsa_tools.choice import stores

OTHER = "http://127.0.0.1:3"


@pytest.fixture(autouse=True)
def _own_environment():
    kept = {name: value for name, value in os.environ.items() if not name.startswith("ETCDCTL_")}
    with mock.patch.dict(os.environ, kept, clear=True):
        yield


@pytest.fixture
def members(sim):
    sim.balsa("up --store-only")
    return sim.spec.store_endpoints()


def endpoints(flags=None, **options):
    return stores.find(flags or {}, **options).variables["ETCDCTL_ENDPOINTS"].split(",")


@pytest.mark.parametrize(
    "line",
    [
        "store get a",
        "store del a",
        "store status",
        "store snapshot save backup.db",
        "bench store-put",
        "chaos -- true",
    ],
)
@pytest.mark.parametrize("variable", ["ETCDCTL_ENDPOINTS", "ETCDCTL_DISCOVERY_SRV"])
def test_a_command_refuses_two_stores_and_names_both(sim, members, line, variable):
    os.environ[variable] = OTHER
    output = sim.balsa(line)
    assert f"{variable} names the store at {OTHER}" in output
    assert members[0] in output
    assert "exit " in output


def test_the_python_client_follows_the_same_rule(members):
    assert connection._choose_store({})["ETCDCTL_ENDPOINTS"] == ",".join(members)
    os.environ["ETCDCTL_ENDPOINTS"] = OTHER
    with pytest.raises(Unavailable, match=f"names the store at {OTHER}"):
        connection._choose_store({})


def test_a_flag_wins(members):
    os.environ |= {"ETCDCTL_ENDPOINTS": OTHER, "ETCDCTL_USER": "ann:secret"}
    assert endpoints({"ETCDCTL_ENDPOINTS": ":4"}) == [":4"]
    assert endpoints(is_named=True) == members
    assert "ETCDCTL_USER" not in stores.find({}, is_named=True).variables


def test_only_the_members_among_the_exported_endpoints_are_used(members):
    os.environ["ETCDCTL_ENDPOINTS"] = f"{OTHER},{members[1]}"
    assert endpoints() == [members[1]]
    assert endpoints(is_named=True) == members


def test_the_address_that_pods_use_is_the_same_store(members):
    os.environ["ETCDCTL_ENDPOINTS"] = of_pods = members[0].replace("127.0.0.1", "host.balsa.internal")
    assert endpoints() == [of_pods]


def test_an_exported_certificate_applies_and_a_flag_replaces_it_with_the_login(members):
    os.environ |= {"ETCDCTL_CERT": "ann.pem", "ETCDCTL_USER": "ann:secret"}
    exported = stores.find({}).variables
    assert (exported["ETCDCTL_CERT"], exported["ETCDCTL_USER"]) == ("ann.pem", "ann:secret")
    assert "ETCDCTL_KEY" not in exported
    flagged = stores.find({"ETCDCTL_CERT": "bob.pem"}).variables
    assert flagged["ETCDCTL_CERT"] == "bob.pem"
    assert "ETCDCTL_USER" not in flagged


def test_another_ca_without_endpoints_names_etcds_default_address(sim, members):
    os.environ["ETCDCTL_CACERT"] = os.path.relpath(sim.home.pki / "store-ca.crt")
    assert endpoints() == members
    os.environ["ETCDCTL_CACERT"] = "other.crt"
    with pytest.raises(ClusterError, match=r"names the store at https://127\.0\.0\.1:2379"):
        endpoints()


def test_without_a_cluster_only_variables_and_flags_name_a_store(sim):
    with pytest.raises(NotRunning):
        endpoints()
    assert endpoints({"ETCDCTL_CACERT": "ca.crt"}) == ["https://127.0.0.1:2379"]
    os.environ["ETCDCTL_ENDPOINTS"] = OTHER
    assert endpoints() == [OTHER]
    with pytest.raises(NotRunning):
        endpoints(is_named=True)


def test_the_store_of_a_fixture_comes_before_the_cluster_of_another_fixture(sim, members):
    os.environ |= {"BALSA_STORE_HOME": str(sim.home.root), "BALSA_HOME": str(sim.directory / "other")}
    assert endpoints() == members
