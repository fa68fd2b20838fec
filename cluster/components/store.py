"""The members of the store."""

from __future__ import annotations

from contextlib import suppress

from cluster import health
from cluster.client import ClusterClient
from cluster.cluster_spec import ClusterSpec
from cluster.components.component import LOCAL, Component, Count, Leaf, Place, Stage, StopPhase
from cluster.errors import ClusterError
from store.component.exits import EXIT_REMOVED


def _ports(process: str) -> tuple[str, str]:
    return f"{process}/client", f"{process}/peer"


def _flags(place: Place) -> tuple[str, ...]:
    home, spec, name = place.home, place.spec, place.name

    def url(member: str, listener: str) -> str:
        return f"https://127.0.0.1:{spec.ports[f'{member}/{listener}']}"

    cluster = ",".join(f"{member}={url(member, 'peer')}" for member in spec.store_names())
    return (
        f"--name={name}",
        f"--data-dir={home.stores / name}",
        f"--listen-client-urls={url(name, 'client')}",
        f"--advertise-client-urls={url(name, 'client')}",
        f"--listen-peer-urls={url(name, 'peer')}",
        f"--initial-advertise-peer-urls={url(name, 'peer')}",
        f"--initial-cluster={cluster}",
        f"--initial-cluster-state={'existing' if name in spec.joining else 'new'}",
        f"--initial-cluster-token={spec.token}",
        f"--cert-file={home.pki / name}.crt",
        f"--key-file={home.pki / name}.key",
        f"--trusted-ca-file={home.pki}/store-ca.crt",
        f"--peer-cert-file={home.pki / name}.crt",
        f"--peer-key-file={home.pki / name}.key",
        f"--peer-trusted-ca-file={home.pki}/store-ca.crt",
        "--rejoin",
    )


def _leaves(spec: ClusterSpec) -> list[Leaf]:
    members = [Leaf(name, "store-ca", name, sans=LOCAL) for name in spec.store_names()]
    return [*members, Leaf("store-client", "store-ca", "root")]


def _ready(client: ClusterClient) -> Stage:
    def missing() -> str:
        reason = ""
        for endpoint in client.spec.store_endpoints():
            answer, reason = client.store(f"{endpoint}/health")
            if answer and str(answer.get("health")) == "true":
                return ""
        return reason or "no leader is elected yet"

    return Stage("store has a leader", missing)


def _not_back(client: ClusterClient, process: str) -> str:
    """Until then no other member may be stopped: most have to run."""
    answer, reason = client.store(f"https://127.0.0.1:{client.spec.ports[f'{process}/client']}/health")
    return "" if answer and str(answer.get("health")) == "true" else reason or "it does not know a leader yet"


def _leader(client: ClusterClient) -> str:
    """Return the member that leads a majority, or "". Members that are paused or cut off are not waited for."""
    with suppress(ClusterError):
        rows = health.processes(client.home)
        for name, status in (
            () if health.diagnose(rows, api=False) else health.store_statuses(client.home, rows)
        ):
            if status.get("leader") == status.get("header", {}).get("member_id"):
                return name
    return ""


COMPONENT = Component(
    name="store",
    module="store.api.main",
    count=Count("stores", default=3, fewest=1),
    flags=_flags,
    stop_phase=StopPhase.STORE,
    ports=_ports,
    final={EXIT_REMOVED: "removed from the cluster"},
    first_flags=frozenset({"--initial-cluster", "--initial-cluster-state"}),
    leaves=_leaves,
    ready=_ready,
    not_back=_not_back,
    leader=_leader,
    follower="follower",
)
