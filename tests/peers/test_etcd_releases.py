"""A cluster on each release of etcd that is at hand, as the user of docs/guides/other-components.md.

These are the `etcd` on the PATH, etcd 3.7 from `go/`, and those that BALSA_TEST_ETCDS lists, separated by colons.
Since 3.5.28 and 3.6.9 only the role root may compact; some releases around these answer Status only to root too.
"""

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.conftest import Cluster
from tests.e2e.existing_etcd_support import SMALL, api_of, creates, uids
from tests.peers import go_programs
from tests.support import leftovers
from tests.support.etcd import Etcd
from tests.support.waiting import until

PROGRAMS = ["etcd", "3.7", *filter(None, os.environ.get("BALSA_TEST_ETCDS", "").split(":"))]
WARNING = "--auto-compaction-retention"
pytestmark = pytest.mark.timeout(300)


@pytest.fixture(params=PROGRAMS)
def etcd(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Etcd]:
    program = go_programs.built("etcd") if request.param == "3.7" else request.param
    with Etcd(tmp_path / "etcd", 3, tls=False, program=program) as made:
        made.add_user("shop", "s3cret", "/shop")
        yield made


@pytest.fixture
def cluster(etcd: Etcd, tmp_path: Path) -> Iterator[Cluster]:
    made = Cluster(tmp_path / "home")
    yield made
    made.balsa("down", "--now", check=False)
    assert leftovers.of_cluster(made.home) == []


@pytest.fixture
def flags(etcd: Etcd, tmp_path: Path) -> list[str]:
    (password := tmp_path / "password").write_text("s3cret\n")
    return [*etcd.flags(), "--etcd-user=shop", f"--etcd-password-file={password}", "--etcd-prefix=/shop"]


def may_compact(etcd: Etcd) -> bool:
    command = ["etcdctl", f"--endpoints={etcd.urls[0]}", "--user=shop:s3cret", "compact", "1"]
    return (
        "permission denied" not in subprocess.run(command, capture_output=True, text=True, check=False).stderr
    )


def test_up_says_when_it_may_not_compact(etcd: Etcd, cluster: Cluster, flags: list[str]) -> None:
    output = cluster.balsa("up", *SMALL, *flags)
    assert creates(api_of(cluster), "a")
    is_denied = not may_compact(etcd)
    assert (WARNING in output) is is_denied
    assert (WARNING in cluster.balsa("doctor", check=False)) is is_denied
    etcd.ctl("user", "grant-role", "shop", "root")
    assert WARNING not in cluster.balsa("up")


def test_a_cluster_moves_there_and_its_status_shows_the_members_and_a_full_disk(
    etcd: Etcd, cluster: Cluster, flags: list[str]
) -> None:
    cluster.balsa("up", *SMALL, "--stores=1")
    api = api_of(cluster)
    assert creates(api, "before")
    cluster.balsa("up", *flags, "--move-data")
    assert "before" in uids(api)
    assert "in this store already" in cluster.balsa("up", *flags, "--move-data", check=False)
    members = cluster.status()["etcd"]
    assert sorted(member["role"] for member in members) == ["follower", "follower", "leader"]
    assert members[etcd.leader()]["role"] == "leader"
    assert all(member["size_bytes"] and member["version"].startswith("3.") for member in members)
    assert "✓ etcd" in cluster.balsa("doctor", check=False) or not may_compact(etcd)

    etcd.raise_alarm()
    until(
        lambda: not creates(api, "full") and "alarm:NOSPACE" in cluster.balsa("status", check=False),
        "the alarm",
    )
    assert "alarm:NOSPACE" in cluster.balsa("doctor", check=False)
    with pytest.raises(AssertionError, match="NOSPACE"):
        cluster.balsa("status")
