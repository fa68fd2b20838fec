"""Prometheus runs in a node's network, finds API servers and kubelets by the API, and is asked for every name."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests import kubectl as kubectls
from tests.e2e.conftest import Cluster
from tests.kubectl import Kubectl
from tests.peers.monitoring.dashboards import DASHBOARDS, MISSING_ON_PURPOSE
from tests.waiting import until

Object = dict[str, Any]

ADDRESS = "127.0.0.1:9090"  # in the node's namespace
TARGETS = {
    "apiserver": 2, "kubelet": 2, "cadvisor": 2, "probes": 2, "proxy": 1, "scheduler": 1, "controller-manager": 1,
    "store": 3,
}  # fmt: skip
OF_THE_BAR = ("pods", "nodes", "kubelet", "API server", "scheduler", "etcd")
WORKLOAD = """
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data},
 spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}
---
{apiVersion: v1, kind: Service, metadata: {name: work}, spec: {selector: {app: work}, ports: [{port: 80}]}}
---
apiVersion: v1
kind: Pod
metadata: {name: work, labels: {app: work}}
spec:
  terminationGracePeriodSeconds: 1
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
  containers:
  - name: main
    image: busybox
    command: [sleep, "3600"]
    volumeMounts: [{name: data, mountPath: /data}]
    readinessProbe: {exec: {command: ["true"]}}
    resources: {limits: {cpu: 200m, memory: 64Mi}}
"""


class Prometheus:
    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster

    def query(self, expression: str) -> list[Object]:
        url = f"http://{ADDRESS}/api/v1/query"
        text = self._cluster.balsa(
            "net", "curl", "-s", "--data-urlencode", f"query={expression}", url, check=False
        )
        return json.loads(text)["data"]["result"] if text.startswith("{") else []

    def targets_up(self) -> dict[str, int]:
        return {each["metric"]["job"]: int(each["value"][1]) for each in self.query("sum by (job) (up)")}

    def missing(self) -> dict[str, set[str]]:
        """Return by dashboard the names without a value."""
        series = self.query('count by (job, __name__) ({job!="", id!="/"})')
        found = {(each["metric"]["job"], each["metric"]["__name__"]) for each in series}
        return {
            dashboard: {name for name in names if (job, name) not in found}
            for dashboard, (job, names) in DASHBOARDS.items()
        }


@pytest.fixture(scope="module")
def prometheus(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Prometheus]:
    if not _has_discovery(shutil.which("prometheus")) or not kubectls.found():
        pytest.skip("kubectl, or a Prometheus with Kubernetes discovery, is not installed")
    directory = tmp_path_factory.mktemp("monitoring")
    cluster = Cluster(directory / "cluster")
    try:
        cluster.balsa("up", "--nodes=2", "--schedulers=1", "--controller-managers=1")
        kubectl = Kubectl(kubectls.found()[-1], cluster.kubeconfig, directory / "cache")
        kubectl("apply", "-f", "-", input=WORKLOAD)
        (directory / "config.json").write_text(json.dumps(_configuration(cluster, _token(kubectl))))
        with _start(cluster, directory) as process:
            try:
                kubectl("wait", "--for=condition=Ready", "pod/work", "--timeout=60s", timeout_s=90)
                made = Prometheus(cluster)
                until(made.targets_up, "all targets", wanted=lambda up: up == TARGETS)
                yield made
            finally:
                process.kill()
    finally:
        cluster.balsa("down", "--now", check=False)


def test_nine_in_ten_names_of_the_dashboards_have_values(prometheus: Prometheus) -> None:
    missing = until(
        prometheus.missing,
        "all names but those that are missing on purpose",
        wanted=lambda found: set().union(*found.values()) <= MISSING_ON_PURPOSE.keys(),
    )
    for dashboard, (_, names) in DASHBOARDS.items():
        print(f"{dashboard}: {len(names) - len(missing[dashboard])} of {len(names)}")
    wanted = {name for each in OF_THE_BAR for name in DASHBOARDS[each][1]}
    without = set().union(*(missing[each] for each in OF_THE_BAR))
    print(f"different names: {len(wanted - without)} of {len(wanted)}")
    assert len(without) * 10 <= len(wanted)


def test_each_api_server_is_a_target_of_its_own(prometheus: Prometheus) -> None:
    starts = prometheus.query('process_start_time_seconds{job="apiserver"}')
    changes = prometheus.query('changes(process_start_time_seconds{job="apiserver"}[10m])')
    assert len({each["metric"]["instance"] for each in starts}) == 2
    assert [each["value"][1] for each in changes] == ["0", "0"]


def test_probes_are_counted(prometheus: Prometheus) -> None:
    until(lambda: prometheus.query('prober_probe_total{pod="work", result="successful"} > 0'), "a probe")


def _has_discovery(program: str | None) -> bool:
    """Say whether this build has `kubernetes_sd_configs`, which Debian's lacks."""
    return program is not None and b"__meta_kubernetes_node_name" in Path(program).read_bytes()


def _token(kubectl: Kubectl) -> str:
    """Return a token with no more rights than Prometheus' charts ask for."""
    kubectl("create", "serviceaccount", "prometheus")
    rights = ("--resource=nodes,nodes/metrics,endpoints,services,pods", "--verb=get,list,watch")
    for role, words in (("discover", rights), ("scrape", ("--non-resource-url=/metrics", "--verb=get"))):
        kubectl("create", "clusterrole", role, *words)
        kubectl(
            "create",
            "clusterrolebinding",
            role,
            f"--clusterrole={role}",
            "--serviceaccount=default:prometheus",
        )
    return kubectl("create", "token", "prometheus").strip()


def _configuration(cluster: Cluster, token: str) -> Object:
    pki = cluster.home / "pki"
    access = {"authorization": {"credentials": token}, "tls_config": {"ca_file": f"{pki}/ca.crt"}}
    processes = cluster.status()["processes"]

    def discovered(job: str, role: str, **more: Any) -> Object:
        discovery = {"role": role, "api_server": "https://kubernetes.default.svc", **access}
        return {"job_name": job, "scheme": "https", "kubernetes_sd_configs": [discovery], **access, **more}

    def on_host(job: str, authority: str, client: str) -> Object:
        targets = [f"host.balsa.internal:{each['port']}" for each in processes if each["component"] == job]
        files = {"ca_file": f"{authority}.crt", "cert_file": f"{client}.crt", "key_file": f"{client}.key"}
        tls = {"server_name": "localhost", **{key: str(pki / name) for key, name in files.items()}}
        return {
            "job_name": job,
            "scheme": "https",
            "static_configs": [{"targets": targets}],
            "tls_config": tls,
        }

    only_api = {"source_labels": ["__meta_kubernetes_service_name"], "regex": "kubernetes", "action": "keep"}
    jobs = [
        discovered("apiserver", "endpoints", relabel_configs=[only_api]),
        discovered("kubelet", "node"),
        discovered("cadvisor", "node", metrics_path="/metrics/cadvisor"),
        discovered("probes", "node", metrics_path="/metrics/probes"),
        {"job_name": "proxy", "static_configs": [{"targets": ["127.0.0.1:10249"]}]},
        on_host("scheduler", "ca", "admin"),
        on_host("controller-manager", "ca", "admin"),
        on_host("store", "store-ca", "store-client"),
    ]
    return {"global": {"scrape_interval": "5s"}, "scrape_configs": jobs}


def _start(cluster: Cluster, directory: Path) -> subprocess.Popen[bytes]:
    flags = (
        f"--config.file={directory}/config.json",
        f"--storage.tsdb.path={directory}/data",
        f"--web.listen-address={ADDRESS}",
        "--log.level=warn",
    )
    command = [sys.executable, "-m", "cluster.cli", "net", "prometheus", *flags]
    return subprocess.Popen(command, env={**os.environ, "BALSA_HOME": str(cluster.home)})
