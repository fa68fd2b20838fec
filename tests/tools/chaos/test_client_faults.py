"""The words of the faults of the store's clients, and their place in a plan."""

import shlex

import pytest

from balsa_tools.chaos import plan
from balsa_tools.chaos.catalog import clients
from balsa_tools.chaos.schedule import Schedule
from balsa_tools.chaos.words import BadPlan

STORE = {f"store-{number}": "store" for number in (1, 2, 3)}


def planned(*faults, **single):
    return plan.of(plan.Settings({"seed": "1", "rounds": "1", **single}, {"faults": list(faults)}))


@pytest.mark.parametrize(
    ("client", "selectors"),
    [
        ("all", ["all"]),
        ("4711,0042", ["pid/4711", "pid/42"]),
        ("jobsvc", ["program/jobsvc"]),
        ("program/node", ["program/node"]),
        ("user/ann", ["user/ann"]),
        ("pod/web-0 namespace=shop", ["pod/shop/web-0"]),
        ("deployment/web", None),
        ("app=web", None),
    ],
)
def test_a_client_can_be_named(client, selectors):
    assert clients._selectors(plan.entry(["client-cut", *client.split()])) == selectors


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("lose-reply", "lose-reply needs a client of the store"),
        ("lose-reply key=/a", "lose-reply needs a client of the store"),
        ("lose-reply apiserver", "never affects Balsa's own processes"),
        ("lose-reply store-1", "never affects Balsa's own processes"),
        ("lose-reply ./jobsvc", "names no client of the store"),
        ("lose-reply 1,jobsvc", "names no client of the store"),
        ("lose-reply all key=", "key must be a prefix of printable text"),
        ("lose-reply all 'key=a\tb'", "key must be a prefix of printable text"),
        ("client-cut all key=a", "client-cut has no option 'key'"),
        ("client-delay all direction=up", "direction must be one of"),
    ],
)
def test_bad_words_are_refused(words, message):
    with pytest.raises(BadPlan, match=message):
        plan.entry(shlex.split(words))


def test_a_plan_file_can_name_a_client():
    settings = plan.settings_of({"faults": [{"kind": "stale-read", "client": 4711, "key": "/a b"}]})
    (entry,) = planned(*settings.repeated["faults"]).entries
    assert (entry.target, entry.key) == ("4711", "/a b")


def test_a_fault_of_clients_does_not_use_up_the_limit_of_the_store():
    faults = "lose-reply jobsvc key=/a for=2s", "kill store-1 for=1s", "client-drop all for=1s"
    (strikes,) = Schedule(planned(*faults, order="listed", **{"at-once": "3"}), STORE)
    assert list(map(str, strikes)) == [
        "lose-reply (key /a) jobsvc for 2.0 s",
        "kill store-1 for 1.0 s",
        "client-drop all for 1.0 s",
    ]


def test_an_existing_etcd_is_refused():
    with pytest.raises(
        BadPlan, match="lose-reply acts inside the store: this cluster runs on an existing etcd"
    ):
        Schedule(planned("lose-reply all"), {"apiserver-1": "apiserver"})
