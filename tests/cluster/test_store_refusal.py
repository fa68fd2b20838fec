"""A store that is alive but refuses requests is reported with the cause and the remedy."""

import pytest

from balsa_launcher.health import store_refusal
from balsa_launcher.store_access import StoreAccess
from tests.cluster.simulated.cluster import SMALL

FULL = {"errors": ["memberID:1 alarm:NOSPACE "], "dbSize": "99", "dbSizeQuota": "100"}
CORRUPT = {"errors": ["memberID:2 alarm:CORRUPT "]}
REMEDY = (
    "`BALSA_HOME=HOME balsa store compact 7` to discard its history, "
    "and then `BALSA_HOME=HOME balsa store alarm disarm`"
)
ETCD = StoreAccess("http://127.0.0.1:1")


def member(number=1, leader=1, **fields):
    return f"store-{number}", {"header": {"member_id": number, "revision": 7}, "leader": leader, **fields}


@pytest.mark.parametrize(
    ("statuses", "says", "allows_reads"),
    [
        ([member(**FULL)], "has reached its quota", True),
        ([member(**FULL | {"dbSize": "10"})], "below its quota now", True),
        ([member(**FULL | {"dbSizeQuota": "-1"})], "below its quota now", True),
        ([member(leader=0), member(2, **FULL)], "has reached its quota", True),
        ([member(**CORRUPT), member(2, **CORRUPT)], "the keys of store-2 differ", False),
    ],
)
def test_an_alarm_is_a_refusal(statuses, says, allows_reads):
    refusal = store_refusal.of_members(statuses)
    assert says in refusal.says
    assert refusal.allows_reads is allows_reads


@pytest.mark.parametrize("statuses", [[], [member()], [member(leader=0, **FULL), member(2)]])
def test_silence_and_an_outdated_alarm_are_no_refusal(statuses):
    assert store_refusal.of_members(statuses) is None


@pytest.mark.parametrize(
    ("error", "remedy"),
    [
        ("memberID:1 alarm:NOSPACE ", "with `compact REVISION`, `defrag`"),
        ("memberID:1 alarm:CORRUPT ", "restore a backup"),
        ("etcdserver: user name is empty", "--etcd-user"),
        ("etcdserver: authentication failed, invalid user ID or password", "--etcd-password-file"),
    ],
)
def test_an_existing_etcd_has_its_own_remedies(error, remedy):
    assert remedy in store_refusal.of_etcd([error], ETCD).remedy


def test_an_etcd_that_does_not_answer_refuses_nothing():
    assert store_refusal.of_etcd(["http://127.0.0.1:1: Connection refused"], ETCD) is None


@pytest.mark.costly
def test_a_cluster_at_its_quota_starts_far_enough_for_the_remedy_and_keeps_its_new_settings(sim):
    sim.up(f"{SMALL} --nodes 0")
    sim.balsa("down")
    sim.store_status = FULL
    sim.processes.never_ready.add("apiserver-1")
    output = sim.balsa("up --flag store=--quota-backend-bytes=200")
    assert output.count(REMEDY) == 1
    assert output.endswith("exit 1\n")
    assert "store-1" in sim.processes.names()
    assert sim.spec.flags["store"] == ["--quota-backend-bytes=200"]


@pytest.mark.costly
def test_a_running_cluster_at_its_quota_is_diagnosed_and_keeps_its_api_server(sim):
    sim.up(f"{SMALL} --nodes 0")
    sim.store_status, pid = FULL, sim.row("apiserver-1")["pid"]
    assert REMEDY in (output := sim.balsa("up"))
    assert "exit" not in output
    assert REMEDY in (output := sim.balsa("why"))
    assert output.endswith("exit 1\n")
    assert "apiserver-1 is not started" in sim.balsa("up --flag apiserver=--event-ttl=2h")
    assert sim.row("apiserver-1")["pid"] == pid
    assert "--event-ttl=2h" not in sim.spec.flags["apiserver"]


@pytest.mark.costly
def test_a_stale_lease_does_not_prove_that_its_holder_is_gone(sim):
    sim.up(f"{SMALL} --nodes 0 --controller-managers 1")
    stale = {"holderIdentity": "controller-manager-1", "renewTime": "2020-01-01T00:00:00.000000Z"}
    sim.put("coordination.k8s.io/v1/leases", "kube-controller-manager", "kube-system", spec=stale)
    sim.put("apps/v1/deployments", "web", spec={"replicas": 1, "selector": {}, "template": {"spec": {}}})
    assert "none is running" in sim.balsa("why deployment/web")
    sim.store_status = FULL
    output = sim.balsa("why deployment/web")
    assert "none is running" not in output
    assert REMEDY in output
