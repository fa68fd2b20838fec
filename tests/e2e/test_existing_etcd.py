"""Clusters on real etcd members, as docs/guides/other-components.md has it."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from balsa_launcher.client import ApiClient
from tests.e2e.conftest import Cluster
from tests.e2e.existing_etcd_support import MAPS, SMALL, api_of, creates, uids
from tests.support import leftovers
from tests.support.etcd import Etcd
from tests.support.waiting import until


@pytest.fixture
def own(tmp_path: Path) -> Iterator[Cluster]:
    made = Cluster(tmp_path / "home")
    yield made
    made.balsa("down", "--now", check=False)
    assert leftovers.of_cluster(made.home) == []


def revisions(api: ApiClient) -> list[int]:
    return [int(obj["metadata"]["resourceVersion"]) for obj in api.find("/api/v1/namespaces")["items"]]


def revision(api: ApiClient) -> int:
    return int(api.find(MAPS)["metadata"]["resourceVersion"])


def test_a_cluster_moves_to_three_members_outlives_their_leader_and_moves_back(
    own: Cluster, tmp_path: Path
) -> None:
    with Etcd(tmp_path / "etcd", 3) as etcd:
        own.balsa("up", *SMALL, "--stores=1")
        api = api_of(own)
        assert creates(api, "before")
        before = uids(api)
        events = until(lambda: uids(api, "/api/v1/events"), "an event")
        assert "add --move-data" in own.balsa("up", *etcd.flags(), check=False)
        remembered = revision(api)
        own.balsa("up", *etcd.flags(), "--move-data")
        assert min(revisions(api)) > remembered
        assert before.items() <= uids(api).items()
        assert events.items() <= uids(api, "/api/v1/events").items()
        assert "store" not in {row["component"] for row in own.status()["processes"]}
        assert "existing etcd" in own.balsa("kill", "store", "--leader", check=False)
        assert "existing etcd" in own.balsa("up", "--stores=3", check=False)

        etcd.kill(etcd.leader())
        attempts = iter(range(10_000))
        acknowledged = [
            until(lambda: creates(api, name := f"after-{next(attempts)}") and name, "a write")
            for _ in range(10)
        ]
        assert sorted(member["role"] for member in own.status()["etcd"]) == ["", "follower", "leader"]

        remembered = revision(api)
        assert "stay in the etcd" in own.balsa("up", "--reset=etcd-servers", "--move-data")
    assert min(revisions(api)) > remembered
    assert {*before, *acknowledged} <= uids(api).keys()
    assert "create" in own.balsa("history", f"configmap/{acknowledged[0]}")


def test_why_and_status_tell_whether_the_etcd_refuses_the_cluster(own: Cluster, tmp_path: Path) -> None:
    with Etcd(tmp_path / "etcd", tls=False) as etcd:
        own.balsa("up", *SMALL, *etcd.flags())
        assert "has been ready" in own.balsa("why", "node/node-1")
        etcd.add_user("shop", "s3cret", "/registry")
        for command in ("why", "status"):
            assert "has authentication enabled" in own.balsa(command, check=False)


def test_a_user_and_a_prefix_keep_a_cluster_to_itself(own: Cluster, tmp_path: Path) -> None:
    password = tmp_path / "password"
    other = Cluster(tmp_path / "other")
    with Etcd(tmp_path / "etcd", tls=False) as etcd:
        etcd.add_user("shop", "s3cret", "/shop")
        flags = [*SMALL, *etcd.flags(), "--etcd-user=shop", f"--etcd-password-file={password}"]
        password.write_text("wrong\n")
        assert "refuses this user and password" in own.balsa("up", *flags, check=False)
        password.write_text("s3cret\n")
        assert "needs readwrite on the prefix /registry" in own.balsa("up", *flags, check=False)
        own.balsa("up", *flags, "--etcd-prefix=/shop")
        assert "belongs to another cluster" in other.balsa("up", *flags, "--etcd-prefix=/shop", check=False)
        assert "lies inside /shop" in other.balsa("up", *flags, "--etcd-prefix=/shop/b", check=False)

        api = api_of(own)
        own.balsa("snapshot")
        etcd.ctl("role", "add", "unrelated")  # which outdates the tokens of some versions
        assert creates(api, "a")
        keys = etcd.ctl("get", "", "--prefix", "--keys-only").split()
        assert {key for key in keys if not key.startswith("/shop")} <= {"other", "compact_rev_key"}
        assert "/shop/configmaps/default/a" in keys
        own.balsa("restore")
        assert "a" not in uids(api)
        assert "export ETCDCTL_USER=shop:s3cret" in own.balsa("env")

        etcd.kill(0)
        assert "The etcd cannot answer" in own.balsa("why", "node/node-1", check=False)
        etcd.restart(0)  # its tokens are gone
        until(lambda: creates(api, "b"), "a write with a new token")
        assert "stay in the etcd" in own.balsa("down", "--delete", "--now")
        assert etcd.ctl("get", "/shop/configmaps/default/b", "--keys-only").strip()
