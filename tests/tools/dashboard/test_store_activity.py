"""The Store view's tables of clients, watches, locks and leases."""

import time
from types import SimpleNamespace

import pytest

from balsa_launcher.errors import ClusterError
from balsa_store.client import live_clients, record_reader
from balsa_store.client.live_clients import ConnectionState, LeaseKey, LeaseState, MemberClients, WatchState
from balsa_store.client.request_record import Client, Request
from balsa_tools.dashboard import store_activity

MEMBERS = ["https://127.0.0.1:1", "https://127.0.0.1:2"]
JOBSVC = Client("127.0.0.1:5001", program="jobsvc", pid=4711)
POD = Client("127.0.0.1:5002", pod="shop/web-0")
REMOTE = Client("192.0.2.1:5003", user="ann")
API_SERVER = Client("127.0.0.1:5004", program="apiserver", pid=9, is_balsa=True)


@pytest.fixture
def tables(monkeypatch):
    """Return the tables of a store that reports these things."""

    async def read_tables(clients=(), watches=(), leases=(), requests=(), silent=()):
        failures = dict.fromkeys(silent, "no answer")

        async def live(_store):
            connections = [ConnectionState(client, "store-1", 0.0) for client in clients]
            return live_clients.merged([MemberClients("store-1", 90, connections, watches, leases)], failures)

        async def read(*_):
            return SimpleNamespace(requests=requests, gaps=[], failures=failures)

        monkeypatch.setattr(record_reader, "live", live)
        monkeypatch.setattr(record_reader, "read", read)
        return await store_activity.read(SimpleNamespace(endpoints=MEMBERS), "/registry")

    return read_tables


def column(table, name):
    return [row[name] for row in table["rows"]]


def watch(client, key, behind=0, **fields):
    return WatchState(client, "store-1", key, b"", 0, 90 - behind, behind, **fields)


def lease(number, owner, key, revision=1):
    return LeaseState(number, 60, 42, owner, 1, (LeaseKey(key, revision),))


async def test_the_busiest_clients_come_first_and_each_can_be_selected_for_a_fault(tables):
    requests = [Request(time.time(), 0.25, "store-1", client, "Put") for client in (POD, POD, JOBSVC)]
    clients = (await tables([REMOTE, JOBSVC, POD, API_SERVER], requests=requests))["clients"]
    assert column(clients, "target") == ["pod/shop/web-0", "4711", "user/ann"]
    assert column(clients, "p99") == [250, 250, None]


async def test_the_watches_that_lag_most_come_first_and_the_rest_is_counted(tables, monkeypatch):
    monkeypatch.setattr(store_activity, "MAX_ROWS", 3)
    watches = [
        watch(JOBSVC, b"/current"),
        watch(JOBSVC, b"/near", behind=1),
        watch(JOBSVC, b"/far", behind=50, stalled_s=5.0),
        watch(JOBSVC, b"/compacted", is_compacted=True),
        watch(API_SERVER, b"/registry/pods", behind=80),
    ]
    table = (await tables(watches=watches))["watches"]
    assert column(table, "keys") == ["/compacted", "/far", "/near"]
    assert column(table, "isLagging") == [False, True, False]
    assert table["total"] == 4


async def test_each_row_has_an_id_that_does_not_depend_on_its_place(tables):
    async def ids(busiest):
        requests = [Request(time.time(), 0.25, "store-1", busiest, "Put")]
        return column((await tables([JOBSVC, POD], requests=requests))["clients"], "id")

    assert await ids(POD) == (await ids(JOBSVC))[::-1]
    twice = (await tables(watches=[watch(JOBSVC, b"/a"), watch(JOBSVC, b"/a")]))["watches"]
    assert len(set(column(twice, "id"))) == 2


async def test_a_lock_shows_its_holder_and_its_waiters_in_turn(tables):
    leases = [lease(1, None, b"/lock/1", 9), lease(2, JOBSVC, b"/lock/2", 7), lease(3, POD, b"/lock/3", 8)]
    (lock,) = (await tables(leases=leases))["locks"]["rows"]
    assert (lock["name"], lock["holder"], lock["remaining"]) == ("/lock", "jobsvc (pid 4711)", 42)
    assert lock["waiters"] == [str(POD), "(unknown)"]


async def test_the_leases_and_locks_of_kubernetes_are_not_shown(tables):
    leases = [
        lease(1, API_SERVER, b"/lock/1"),
        lease(2, None, b"/registry/events/2"),
        lease(3, None, b"/mine"),
    ]
    shown = await tables(leases=leases)
    assert column(shown["leases"], "keys") == [["/mine"]]
    assert shown["locks"] == {"rows": [], "total": 0}


async def test_a_silent_member_is_named_and_a_silent_store_is_an_error(tables):
    assert (await tables(silent=MEMBERS[:1]))["failures"] == {MEMBERS[0]: "no answer"}
    with pytest.raises(ClusterError, match="cannot ask the store about its clients: no answer"):
        await tables(silent=MEMBERS)
