"""`balsa up`, `balsa why` and the pytest plugin show the API server's warnings, and `--strict` refuses instead."""

import json
import os
import shutil
import subprocess
import sys

import pytest

from tests.e2e.conftest import Cluster

SMALL = ("--stores=1", "--apiservers=1", "--schedulers=1", "--controller-managers=1", "--nodes=0")
REFUSAL = "Kubernetes refuses an endpoint in the loopback range"


def loopback_slice(name, port=80):
    return {
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": {"name": name},
        "addressType": "IPv4",
        "endpoints": [{"addresses": ["127.0.0.1"]}],
        "ports": [{"port": port}],
    }


@pytest.mark.skipif(shutil.which("helm") is None, reason="helm is not installed")
def test_up_warns_about_manifests_and_charts_until_the_file_asks_for_strict(tmp_path):
    cluster, file = Cluster(tmp_path / "home"), tmp_path / "balsa.yaml"
    (tmp_path / "db/templates").mkdir(parents=True)
    (tmp_path / "db/Chart.yaml").write_text("{apiVersion: v2, name: db, version: 1.0.0}")
    (tmp_path / "db/templates/b.yaml").write_text(json.dumps(loopback_slice("b")))
    (tmp_path / "a.json").write_text(json.dumps(loopback_slice("a")))
    file.write_text("manifests: [a.json, {chart: ./db}]\n")
    try:
        printed = cluster.balsa("up", "-f", str(file), *SMALL)
        assert f"! chart db: {REFUSAL}" in printed
        assert f"! endpointslice/a: {REFUSAL}" in printed
        assert f"endpointslice/a in default: {REFUSAL}" in cluster.balsa("why", check=False)

        (tmp_path / "a.json").write_text(json.dumps(loopback_slice("a", 81)))
        file.write_text(file.read_text() + "strict: true\n")
        with pytest.raises(AssertionError, match="strict setting: loopback-endpoint"):
            cluster.balsa("up", "-f", str(file))
    finally:
        cluster.balsa("down", "--now", check=False)


@pytest.mark.parametrize(
    ("flags", "status", "expected"),
    [
        ([], 0, f"test_a.py::test_applies: endpointslices/a: {REFUSAL}"),
        (["--balsa-strict"], 1, "strict setting: loopback-endpoint"),
    ],
)
def test_pytest_lists_the_warning_or_fails_the_test(tmp_path, flags, status, expected):
    source = f"def test_applies(balsa_namespace):\n    balsa_namespace.apply({loopback_slice('a')})\n"
    (tmp_path / "test_a.py").write_text(source)
    (tmp_path / "pytest.ini").write_text(f"[pytest]\nfilterwarnings = error\nbalsa_up = {' '.join(SMALL)}\n")
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
    command = [sys.executable, "-m", "pytest", "-q", "-pno:asyncio", "--balsa-artifacts=failed", *flags]
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
    assert (done.returncode, expected in done.stdout) == (status, True), done.stdout
