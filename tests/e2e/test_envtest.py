"""`balsa envtest`, started as controller-runtime starts its two programs."""

from __future__ import annotations

import contextlib
import subprocess
import sys
from pathlib import Path

import pytest

from certs import serviceaccount
from certs.ca import CertificateAuthority
from certs.kubeconfig import KubeConfig
from cluster.client import ApiClient, Refused
from cluster.errors import ClusterError
from tests.ports import free_port
from tests.waiting import until


def envtest(tmp_path: Path, *flags: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "cluster.cli", "envtest", *flags]
    environment = {"XDG_CACHE_HOME": str(tmp_path / "cache"), "PATH": "/usr/bin:/bin"}
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)


@contextlib.contextmanager
def pair(tmp_path: Path, *flags: str):
    """Yield a function that makes a client for a user with groups."""
    assets, authority = Path(envtest(tmp_path, *flags).stdout.strip()), CertificateAuthority.create("envtest")
    authority.issue_server("localhost", ["127.0.0.1"]).write(
        tmp_path / "apiserver.crt", tmp_path / "apiserver.key"
    )
    (tmp_path / "ca.crt").write_bytes(authority.cert_pem)
    serviceaccount.create_key(tmp_path / "sa.key", tmp_path / "sa.pub")
    store, peer, port = f"http://127.0.0.1:{free_port()}", f"http://localhost:{free_port()}", free_port()
    etcd = f"--data-dir={tmp_path}/data --listen-peer-urls={peer} --listen-client-urls={store}"
    apiserver = (
        f"--etcd-servers={store} --cert-dir={tmp_path} --bind-address=127.0.0.1 --secure-port={port} "
        f"--client-ca-file={tmp_path}/ca.crt --authorization-mode=RBAC --allow-privileged=true "
        "--service-cluster-ip-range=10.0.0.0/24 --disable-admission-plugins=ServiceAccount "
        f"--service-account-issuer=https://127.0.0.1:{port}/ --service-account-key-file={tmp_path}/sa.pub "
        f"--service-account-signing-key-file={tmp_path}/sa.key"
    )

    def client(user: str, *groups: str) -> ApiClient:
        own = authority.issue_client(user, groups)
        return ApiClient(
            KubeConfig(f"https://127.0.0.1:{port}", authority.cert_pem, own.cert_pem, own.key_pem)
        )

    def answers() -> bool:
        with contextlib.suppress(ClusterError):
            return bool(
                client("admin", "system:masters").find("/api/v1/namespaces/default/services/kubernetes")
            )
        return False

    started = [
        subprocess.Popen([assets / "etcd", *etcd.split(), f"--advertise-client-urls={store}"]),
        subprocess.Popen([assets / "kube-apiserver", *apiserver.split()]),
    ]
    try:
        until(answers, "the API server", 90)
        yield client
    finally:
        statuses = [(each.terminate(), each.wait(60))[1] for each in reversed(started)]
    assert statuses == [0, 0]


def test_it_is_the_bare_pair_with_the_controllers_that_were_chosen(tmp_path: Path) -> None:
    with pair(tmp_path, "--controllers", "garbagecollector,namespace") as client:
        admin, maps = client("admin", "system:masters"), "/api/v1/namespaces/shop/configmaps"
        assert [each["metadata"]["name"] for each in admin.find("/api/v1/services")["items"]] == [
            "kubernetes"
        ]
        assert admin.find("/apis/storage.k8s.io/v1/storageclasses")["items"] == []
        with pytest.raises(Refused, match='User "bob" cannot list'):
            client("bob").find(maps)

        admin.send("POST", "/api/v1/namespaces", {"metadata": {"name": "shop"}})
        uid = admin.send("POST", maps, {"metadata": {"name": "owner"}})["metadata"]["uid"]
        owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": uid}
        admin.send("POST", maps, {"metadata": {"name": "owned", "ownerReferences": [owner]}})
        admin.send("DELETE", f"{maps}/owner")
        until(lambda: not admin.find(maps)["items"], "the garbage collector")
        assert admin.find("/api/v1/serviceaccounts")["items"] == []
        admin.send("DELETE", "/api/v1/namespaces/shop")
        until(lambda: not admin.find("/api/v1/namespaces/shop"), "the namespace controller")


def test_an_unknown_controller_is_named_at_once(tmp_path: Path) -> None:
    done = envtest(tmp_path, "--controllers", "garbage")
    assert (done.returncode, done.stdout) == (2, "")
    assert "unknown controllers: garbage" in done.stderr
