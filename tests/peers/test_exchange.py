"""The steps of docs/guides/other-components.md: each side's program takes over the other's work, and hands it
back."""

import shutil
import subprocess
import sys
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import replace
from pathlib import Path

import pytest

from balsa_certs.kubeconfig import KubeConfig
from balsa_launcher.home import Home
from balsa_launcher.state import spec_file
from tests.conformance.client import ApiError, Client
from tests.control_plane.apiserver.harness import stop
from tests.e2e.conftest import Cluster
from tests.peers.exchange_support import SMALL
from tests.support import leftovers
from tests.support.ports import free_port
from tests.support.waiting import until

pytestmark = pytest.mark.timeout(600)
PARTS = ("apiserver", "controller-manager", "scheduler")
TIMEOUT_S = 120


class Programs(Cluster):
    """A cluster's certificates and store, and programs of either side that are started on them by hand."""

    def __init__(self, home: Path, nodes: int) -> None:
        super().__init__(home)
        self.balsa("up", *SMALL, f"--nodes={nodes}")
        self.pki = home / "pki"
        self.ports = spec_file.load(Home(home)).ports
        self.store = f"https://127.0.0.1:{self.ports['store-1/client']}"

    @contextmanager
    def running(self, name: str, *command: str):
        with (self.home / "logs" / f"by-hand-{name}.log").open("ab") as log:
            process = subprocess.Popen(command, stdout=log, stderr=log)
        try:
            yield
            assert process.poll() is None, f"{name} has ended{self.logs()}"
        finally:
            stop(process)

    def theirs(self, part: str, *flags: str):
        own = {
            "apiserver": ("--endpoint-reconciler-type=none",),  # it refuses loopback as an endpoint
            "controller-manager": (f"--flex-volume-plugin-dir={self.home}/plugins",),
        }
        return self.running(f"kube-{part}", f"kube-{part}", *self.flags(part), *own.get(part, ()), *flags)

    def ours(self, part: str):
        return self.running(part, sys.executable, "-m", "balsa_cluster", part, *self.flags(part))

    def etcd(self):
        pki = self.pki
        return self.running(
            *(
                "etcd",
                "etcd",
                f"--data-dir={self.home}/etcd",
                f"--listen-peer-urls=http://127.0.0.1:{free_port()}",
            ),
            *(f"--listen-client-urls={self.store}", f"--advertise-client-urls={self.store}"),
            *(f"--cert-file={pki}/store-1.crt", f"--key-file={pki}/store-1.key"),
            f"--trusted-ca-file={pki}/store-ca.crt",
        )

    def flags(self, part: str) -> list[str]:
        """Return the flags that both sides' programs get."""
        pki = self.pki
        client = [f"--kubeconfig={pki}/{part}.kubeconfig", "--secure-port=0"]
        return {
            "apiserver": [
                *(f"--etcd-servers={self.store}", f"--etcd-cafile={pki}/store-ca.crt"),
                *(f"--etcd-certfile={pki}/store-client.crt", f"--etcd-keyfile={pki}/store-client.key"),
                *(f"--tls-cert-file={pki}/apiserver.crt", f"--tls-private-key-file={pki}/apiserver.key"),
                *(f"--client-ca-file={pki}/ca.crt", f"--service-account-key-file={pki}/sa.pub"),
                "--service-account-issuer=https://kubernetes.default.svc.cluster.local",
                f"--service-account-signing-key-file={pki}/sa.key",
                *("--service-cluster-ip-range=10.96.0.0/16", "--authorization-mode=Node,RBAC"),
                *("--bind-address=127.0.0.1", "--advertise-address=127.0.0.1"),
                f"--secure-port={self.ports['apiserver']}",
            ],
            "controller-manager": [
                *client,
                *("--use-service-account-credentials", f"--root-ca-file={pki}/ca.crt"),
                *(f"--cluster-signing-cert-file={pki}/ca.crt", f"--cluster-signing-key-file={pki}/ca.key"),
                *(f"--service-account-private-key-file={pki}/sa.key", "--node-monitor-grace-period=1h"),
            ],
            "scheduler": client,
        }[part]


class Application:
    """A Deployment. To grow, it needs an API server, the controllers and a scheduler."""

    def __init__(self, client: Client, pod_is_up) -> None:
        self._client = client
        self._pod_is_up = pod_is_up
        self._uids = set()
        deployments = client.of("apps/v1", "deployments", "Deployment", "default")
        labels = {"app": "web"}
        container = {"name": "web", "image": "balsa.internal/host", "command": ["sleep", "1000"]}
        pod = {"containers": [container], "terminationGracePeriodSeconds": 0}
        template = {"metadata": {"labels": labels}, "spec": pod}
        spec = {"replicas": 0, "selector": {"matchLabels": labels}, "template": template}
        deployments.create({"metadata": {"name": "web"}, "spec": spec})

    def grow(self, through: Client | None = None) -> None:
        """Add a pod, and check that the earlier ones are left alone."""
        client = through or self._client
        replicas = len(self._uids) + 1
        wait_for_api(client)
        deployments = client.of("apps/v1", "deployments", "Deployment", "default")
        deployments.patch("web", {"spec": {"replicas": replicas}})
        pods = client.of("v1", "pods", "Pod", "default")
        found = until(
            pods.list, "a new pod", TIMEOUT_S, wanted=lambda all_: sum(map(self._pod_is_up, all_)) == replicas
        )
        until(lambda: deployments.get("web")["status"].get("replicas") == replicas, "its status", TIMEOUT_S)
        uids = {obj["metadata"]["uid"] for obj in found}
        assert len(uids) == replicas
        assert uids > self._uids
        assert len(client.of("apps/v1", "replicasets", "ReplicaSet", "default").list()) == 1
        self._uids = uids


def wait_for_api(client: Client) -> None:
    def answers() -> bool:
        with suppress(OSError, ApiError):
            return client.raw("GET", "/readyz")[0] == 200 and bool(client.get("/api/v1/namespaces/default"))
        return False

    until(answers, "the API server", TIMEOUT_S)


def is_bound(pod: dict) -> bool:
    return bool(pod["spec"].get("nodeName"))


def is_running(pod: dict) -> bool:
    return pod["status"]["phase"] == "Running"


@pytest.fixture
def home(tmp_path: Path):
    for program in ("etcd", *(f"kube-{part}" for part in PARTS)):
        if not shutil.which(program):
            pytest.skip(f"{program} is not installed")
    yield tmp_path / "home"
    Cluster(tmp_path / "home").balsa("down", check=False)
    assert leftovers.of_cluster(tmp_path / "home") == []


def test_kube_apiserver_serves_a_cluster_of_balsa(home: Path) -> None:
    cluster = Programs(home, nodes=1)
    port = free_port()
    replace(KubeConfig.load(cluster.kubeconfig), server=f"https://127.0.0.1:{port}").write(
        home.parent / "beside"
    )
    with closing(Client(cluster.kubeconfig)) as client, closing(Client(home.parent / "beside")) as beside:
        application = Application(client, is_running)
        application.grow()
        with cluster.theirs("apiserver", f"--secure-port={port}"):
            application.grow(through=beside)
        application.grow()


def test_kube_apiserver_alone_serves_balsas_store_controllers_and_scheduler(home: Path) -> None:
    cluster = Programs(home, nodes=0)
    planned = cluster.balsa("up", "--dry-run").splitlines()
    store = next(line for line in planned if line.split()[1:2] == ["store"]).split()[1:]
    with closing(Client(cluster.kubeconfig)) as client, ExitStack() as stack:
        add_node(client)
        application = Application(client, is_bound)
        application.grow()
        cluster.balsa("down")
        stack.enter_context(cluster.running("store", sys.executable, "-m", "balsa_cluster", *store))
        for program in (cluster.theirs("apiserver"), *map(cluster.ours, PARTS[1:])):
            stack.enter_context(program)
            wait_for_api(client)
        application.grow()


@pytest.mark.parametrize(
    ("part", "without", "back"),
    [
        (
            "controller-manager",
            "--flag=controller-manager=--controllers=local-path-provisioner",
            "--reset=controller-manager=--controllers",
        ),
        ("scheduler", "--schedulers=0", "--schedulers=1"),
    ],
    ids=PARTS[1:],
)
def test_their_program_works_in_a_cluster_of_balsa(home: Path, part: str, without: str, back: str) -> None:
    cluster = Programs(home, nodes=1)
    with closing(Client(cluster.kubeconfig)) as client:
        application = Application(client, is_running)
        application.grow()
        cluster.balsa("up", without)
        with cluster.theirs(part):
            application.grow()
        cluster.balsa("up", back)
        application.grow()


@pytest.mark.parametrize("part", PARTS)
def test_our_program_works_in_a_control_plane_of_kubernetes(home: Path, part: str) -> None:
    cluster = Programs(home, nodes=0)
    cluster.balsa("down")
    with closing(Client(cluster.kubeconfig)) as client, ExitStack() as stack, ExitStack() as exchanged:
        stack.enter_context(cluster.etcd())
        for other in PARTS:
            # A leader would end when its API server is away for 10 s.
            lease = ("--leader-elect=false",) if part == "apiserver" != other else ()
            (exchanged if other == part else stack).enter_context(cluster.theirs(other, *lease))
            wait_for_api(client)
        add_node(client)
        application = Application(client, is_bound)
        application.grow()
        for start in (cluster.ours, cluster.theirs):
            exchanged.close()
            exchanged.enter_context(start(part))
            application.grow()


def add_node(client: Client) -> None:
    """Add a node without a kubelet: pods are bound to it, and stay Pending."""
    nodes = client.of("v1", "nodes", "Node")
    room = {"cpu": "4", "memory": "8Gi", "pods": "110"}
    status = {"capacity": room, "allocatable": room, "conditions": [{"type": "Ready", "status": "True"}]}
    nodes.create({"metadata": {"name": "without-kubelet"}, "status": status})
