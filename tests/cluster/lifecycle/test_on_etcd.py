"""A cluster on an existing etcd, and its moves there and back. The stores are in memory."""

import asyncio
from types import SimpleNamespace

import pytest

from balsa_launcher import health
from balsa_launcher.lifecycle.existing_etcd import store_move
from balsa_launcher.state import spec_file
from balsa_launcher.store_access import StoreAccess
from balsa_launcher.supervisor import fork
from balsa_store.client import StoreClient
from balsa_store.client.errors import StoreError
from balsa_tools.commands.doctor import checks
from tests.cluster.simulated.cluster import SMALL, names_in
from tests.store.in_memory import MemoryStore, status
from tests.support.tables import text

pytestmark = pytest.mark.costly

ETCD = "--etcd-servers http://127.0.0.1:1,http://127.0.0.1:2"
MOVE_AND_COMPACT = f"up --move-data {ETCD} --flag apiserver=--etcd-compaction-interval=5m"
OBJECTS = {f"/registry/pods/default/{number}": str(number) for number in range(5)}
ETCDCTL = 'env -i PATH="$PATH" etcdctl --endpoints=http://127.0.0.1:1,http://127.0.0.1:2'


@pytest.fixture
def stores(sim, monkeypatch):
    """`etcd` has two members, of which those in `answers` answer."""
    made = SimpleNamespace(
        own=MemoryStore(monkeypatch), etcd=MemoryStore(monkeypatch), answers={1: 200, 2: 200}
    )
    at_port = sim.at_port

    def client(access, timeout_s=0):
        found = StoreClient(["http://127.0.0.1:1"])
        store = made.etcd if access.servers.startswith("http:") else made.own
        found._transport._route = lambda operation, needs_leader: store._operate(operation)
        return found

    def answer(port, *rest):
        if port > 2:
            return at_port(port, *rest)
        if port not in made.answers:
            raise ConnectionRefusedError(111, "Connection refused")
        return SimpleNamespace(status=made.answers[port], body=b"{}")

    made.etcd.statuses |= {
        "http://127.0.0.1:1": status(leader=1, member_id=1),
        "http://127.0.0.1:2": StoreError("down"),
    }
    sim.at_port = answer
    monkeypatch.setattr(StoreAccess, "client", client)
    monkeypatch.setattr(fork, "start", lambda *_, **__: 5_000_099)
    monkeypatch.setattr(sim.processes, "kill", _ignoring(5_000_099, sim.processes.kill))
    return made


def _ignoring(pid, kill):
    return lambda to, number: None if to == pid else kill(to, number)


def test_a_cluster_on_an_etcd(sim, stores):
    sim.up(f"{SMALL.removeprefix('--stores 1')} --nodes 0 {ETCD}")
    assert sim.processes.names() == ["apiserver-1"]
    assert [line for line in sim.balsa("status").splitlines() if line.startswith("etcd")] == [
        "etcd: http://127.0.0.1:1 is leader, version 3.6.0",
        "etcd: http://127.0.0.1:2 does not answer: down",
    ]
    assert [list(result.lines()) for result in checks._etcd(sim.home)] == [
        [
            "! etcd      1 of 2 endpoints answer; the prefix is /registry",
            "            http://127.0.0.1:2 does not answer: down",
        ]
    ]
    assert sim.balsa("chaos inject lose-reply all") == (
        "2> balsa: lose-reply acts inside the store: this cluster runs on an existing etcd, whose members Balsa "
        "neither starts nor disturbs\nexit 2\n"
    )
    assert sim.session(
        "kill store", "chaos inject slow-disk store", "up --stores 3", "up --reset etcd-servers"
    ) == (
        "$ kill store\n"
        "2> balsa: this cluster runs on an existing etcd, whose members Balsa neither starts nor "
        "disturbs\n"
        "exit 1\n"
        "$ chaos inject slow-disk store\n"
        "2> balsa: slow-disk cannot strike the store: this cluster runs on an existing etcd, whose "
        "members Balsa neither starts nor disturbs\n"
        "exit 2\n"
        "$ up --stores 3\n"
        "2> balsa: --stores: no member of Balsa's store runs on an existing etcd; `etcdctl member` "
        "changes its members; nothing was changed\n"
        "exit 1\n"
        "$ up --reset etcd-servers\n"
        "2> balsa: this cluster's objects are in http://127.0.0.1:1,http://127.0.0.1:2, and "
        "nothing was changed; add --move-data to stop the cluster and copy them\n"
        "exit 1\n"
    )
    stores.answers = {2: 503}
    assert health.trouble(sim.home) == (
        "The etcd cannot answer: http://127.0.0.1:1: Connection refused; http://127.0.0.1:2 has no "
        "leader, or is unhealthy."
    )
    stores.answers = {2: 200}
    assert health.trouble(sim.home) is None
    assert sim.balsa("down --delete") == (
        "stopped the cluster in HOME\n"
        "deleted the cluster in HOME\n"
        "its objects stay in the etcd at http://127.0.0.1:1,http://127.0.0.1:2; this deletes them: "
        f"{ETCDCTL} del --prefix /registry/; {ETCDCTL} del --prefix /registry.balsa_\n"
    )


def test_a_first_start_that_fails_frees_the_prefix(sim, stores):
    sim.processes.crashing["apiserver"] = "it fails"
    assert "cannot start" in sim.balsa(f"up {ETCD}")
    assert stores.etcd.values() == {}


def test_a_move_there_and_back(sim, stores, monkeypatch):
    monkeypatch.setattr(store_move, "PAGE", 2)
    assert sim.balsa(f"up --move-data {ETCD}") == text("""
        2> balsa: --move-data: there is no cluster in HOME
        exit 1
    """)
    sim.up(f"{SMALL} --nodes 0")
    stores.own.put(OBJECTS | {"/registry/masterleases/a": "", "/other": ""})
    assert sim.balsa("up --move-data") == text("""
        2> balsa: --move-data: the cluster is in this store already; nothing was changed
        exit 1
    """)
    assert (
        sim.balsa(f"up --move-data {ETCD}").partition("starting")[0]
        == "  ✓ 5 keys moved to http://127.0.0.1:1,http://127.0.0.1:2   0.5 s\n"
        "also moved 1 own key; their clients must now use the store that `balsa env` names\n"
    )
    moved = {key: value for key, value in stores.etcd.values().items() if "balsa_owner" not in key}
    assert moved == OBJECTS | {"/other": ""}
    assert stores.etcd.store.revision > stores.own.store.revision

    stores.etcd.put({"/registry/pods/default/0": "changed"})
    stores.own.put({"/registry/pods/default/stale": ""})
    monkeypatch.setattr(store_move, "MAX_RAISE", 0)
    assert sim.balsa("up --move-data --reset etcd-servers").partition("starting")[0] == (
        "the store's earlier data are kept in HOME/store/store-1.former-1\n"
        "  ✓ 5 keys moved to the store in HOME/store   0.3 s\n"
        "also moved 1 own key; their clients must now use the store that `balsa env` names\n"
        "  ! the etcd's revision is 5 below the previous one, so resourceVersions have fallen; "
        "clients list again when they reconnect, but restart any that is suspended or cut off for "
        "long\n"
        "  ! fencing tokens have fallen with the revision; reset whatever remembers the highest one\n"
        f"the previous data stay in the etcd; this deletes them: {ETCDCTL} del --prefix /registry/; "
        f"{ETCDCTL} del --prefix /registry.balsa_\n"
    )
    assert stores.own.values() == OBJECTS | {"/registry/pods/default/0": "changed", "/other": ""}
    assert names_in(sim.home.stores) == ["store-1", "store-1.former-1"]
    assert names_in(sim.home.stores / "store-1") == ["member"]
    assert "5 keys moved to http" in sim.balsa(f"up --move-data {ETCD}")


def test_an_earlier_copy_of_the_state_does_not_overwrite_the_etcd(sim, stores):
    sim.up(f"{SMALL} --nodes 0")
    stores.own.put(OBJECTS)
    earlier = sim.spec
    for is_used, answer in (
        (False, "5 keys moved"),
        (True, "5 keys moved"),
        (False, "holds this cluster already"),
    ):
        assert answer in sim.balsa(f"up --move-data {ETCD}")
        stores.etcd.put({"/registry/pods/default/new": "only here"} if is_used else {})
        sim.balsa("down")
        spec_file.write(sim.home, earlier)
    assert "/registry/pods/default/new" in stores.etcd.values()


@pytest.mark.parametrize("is_running", [True, False])
@pytest.mark.parametrize("has_record", [True, False])
def test_a_second_move_does_not_bring_old_values_back(sim, stores, is_running, has_record):
    sim.up(f"{SMALL} --nodes 0")
    stores.own.put({"balance": "100", "revoked": "yes", "same": "1"})
    assert "also moved 3 own keys" in sim.balsa(MOVE_AND_COMPACT)
    sim.balsa("up --move-data --reset etcd-servers")
    stores.own.put({"balance": "5"})
    stores.own.store.delete_keys([b"revoked"])
    stores.etcd.put({"theirs": "new"})
    if not has_record:
        sim.home.moved_keys.unlink()
    if not is_running:
        sim.balsa("down")
    before = stores.etcd.values()
    output = sim.balsa(MOVE_AND_COMPACT)
    assert "another value or lease: balance, and 1 key that you have deleted since a move: revoked." in output
    assert stores.etcd.values() == before
    assert not sim.spec.etcd_servers
    assert sim.home.is_running() == is_running
    stores.etcd.store.delete_keys([b"balance", b"revoked"])
    assert "also moved 2 own keys" in sim.balsa(MOVE_AND_COMPACT)
    assert stores.etcd.values()["balance"] == "5"


def test_a_first_move_does_not_hide_an_own_value(sim, stores):
    sim.up(f"{SMALL} --nodes 0")
    stores.own.put({"balance": "5"})
    stores.etcd.put({"balance": "100"})
    assert "has 1 key with another value or lease: balance. Your" in sim.balsa(f"up --move-data {ETCD}")


@pytest.mark.parametrize(("has_record", "named"), [(True, "revoked."), (False, "revoked, theirs.")])
def test_a_move_knows_deleted_keys_if_no_own_key_is_left(sim, stores, has_record, named):
    sim.up(f"{SMALL} --nodes 0")
    stores.own.put({"revoked": "yes"})
    sim.balsa(MOVE_AND_COMPACT)
    stores.own.store.delete_keys([b"revoked"])
    stores.etcd.store.delete_keys([b"revoked"])
    sim.balsa("up --move-data --reset etcd-servers")
    stores.etcd.put({"revoked": "yes", "theirs": "old"})
    stores.etcd.put({"/registry.balsa_owner": f"{sim.spec.token} {sim.home.root}"})
    if not has_record:
        sim.home.moved_keys.unlink()
    assert f"deleted since a move: {named} Your" in sim.balsa(MOVE_AND_COMPACT)


def test_the_mark_of_another_cluster_does_not_count_as_a_move(sim, stores):
    sim.up(f"{SMALL} --nodes 0")
    stores.etcd.put({"theirs": "old", "/registry.balsa_owner": "token /other"})
    output = sim.balsa(MOVE_AND_COMPACT)
    assert "/other" in output
    assert "deleted since" not in output


def test_the_record_of_moved_keys_keeps_its_format(sim, stores):
    sim.up(f"{SMALL} --nodes 0")
    stores.etcd.put({"revoked": "yes"})
    sim.home.moved_keys.write_bytes(b"balsa moved keys 1\n" + bytes.fromhex("b8de350c5a6ce14d"))
    assert "deleted since a move: revoked." in sim.balsa(f"up --move-data {ETCD}")
    for content in (b"balsa moved keys 2\n".ljust(24), b"balsa moved keys 1\ncut"):
        sim.home.moved_keys.write_bytes(content)
        assert "is damaged, or from a newer release" in sim.balsa(f"up --move-data {ETCD}")


def test_own_keys_in_the_prefix_of_another_cluster_stay_behind_and_the_cluster_moves(sim, stores):
    sim.up(f"{SMALL} --nodes 0")
    stores.own.put({"app/same": "1", "/shop/pods/default/web": ""})
    stores.etcd.put(theirs := {"app/same": "1", "app/other": "theirs", "/shop.balsa_owner": "token /x"})
    assert "Choose who compacts" in sim.balsa(f"up --move-data {ETCD}")
    assert not sim.spec.etcd_servers
    output = sim.balsa(f"up --move-data {ETCD} --flag apiserver=--etcd-compaction-interval=0")
    assert "the API servers do not compact the store" in output
    assert "which Kubernetes uses in the etcd: /shop/pods/default/web\n" in output
    assert "what was not moved is still in the previous store" in output
    assert {key: value for key, value in stores.etcd.values().items() if "registry" not in key} == theirs
    assert sim.spec.etcd_servers
    assert sim.home.is_running()


def test_a_reset_does_not_begin_to_compact_the_history_of_other_programs(sim, stores):
    stores.etcd.put({"app/theirs": "1"})
    interval = "apiserver=--etcd-compaction-interval"
    sim.up(f"{SMALL.removeprefix('--stores 1')} --nodes 0 {ETCD} --flag {interval}=0")
    assert "nothing was changed. Choose who compacts" in sim.balsa(f"up --reset {interval}")
    assert sim.spec.is_compaction_off()
    sim.up(f"--flag {interval}=5m")
    assert not sim.spec.is_compaction_off()


def test_a_move_that_is_repeated_keeps_the_stores_earlier_data(sim, stores):
    sim.up(f"{SMALL.removeprefix('--stores 1')} --nodes 0 {ETCD}")
    (sim.home.stores / "store-1/member/wal/earlier").mkdir(parents=True)
    stores.etcd.refusals[b"balsa_format"] = StoreError("no leader")
    for _ in range(2):
        assert "the move failed" in sim.balsa("up --move-data --reset etcd-servers")
    assert names_in(sim.home.stores / "store-1.former-1/member/wal") == ["earlier"]


def test_a_move_that_fails_leaves_the_cluster_where_it_was(sim, stores):
    sim.up(f"{SMALL} --nodes 0")
    stores.own.refusals[b"/registry/"] = StoreError("no leader")
    assert sim.balsa(f"up --move-data {ETCD}") == text("""
        2> balsa: the move failed, and the cluster stays where it was: no leader
        exit 1
    """)
    assert (sim.spec.etcd_servers, sim.home.is_running()) == ("", False)


def test_keys_with_leases_get_new_ones_with_the_time_that_is_left():
    def returning(value):
        return asyncio.sleep(0, SimpleNamespace(ttl_s=value, id=value))

    written = []
    old = SimpleNamespace(lease_time_to_live=lambda lease: returning({1: 1, 2: 0, 3: -1, 4: 500}[lease]))
    new = SimpleNamespace(lease_grant=returning, txn=lambda success: returning(written.extend(success)))
    keys = [SimpleNamespace(key=b"%d" % lease, value=b"", lease=lease) for lease in range(5)]
    assert asyncio.run(store_move._write(old, new, keys, {0: 0})) == 3
    assert [(operation.key, operation.lease) for operation in written] == [(b"0", 0), (b"1", 61), (b"4", 560)]


@pytest.mark.parametrize("is_running", [True, False])
def test_egress_can_be_turned_off_by_the_command_that_gains_namespaces(sim, stores, is_running):
    sim.has_namespaces = False
    sim.up(f"--nodes 0 {ETCD}")
    if not is_running:
        sim.balsa("down")
    sim.has_namespaces = True
    sim.up(f"{ETCD} --egress off")
    assert sim.ask("status")["network"] == "netns"
