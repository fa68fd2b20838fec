"""No edit of a route or a selector takes a working application away, and a refusal says what to do."""

import sys
from types import SimpleNamespace
from unittest.mock import Mock

import orjson
import pytest

import balsa_launcher.client
from balsa_control_plane.api import meta
from balsa_launcher.client import PollingClient
from balsa_launcher.cluster_file.description import Description
from balsa_launcher.errors import ClusterError, ServiceMissing
from balsa_launcher.home import Home
from balsa_launcher.lifecycle import up
from balsa_launcher.lifecycle.changes import ChangeRequest
from balsa_launcher.lifecycle.contents import objects, pins
from balsa_launcher.lifecycle.progress import Progress
from balsa_launcher.state import spec_file
from balsa_node.images.reference import normalise
from balsa_tools.commands import application, start_steps
from balsa_tools.commands.start_plan import Request
from tests.support import contents_only
from tests.tools.deploy.converge_support import CLAIM, claim, stateful_set
from tests.tools.deploy.serving_support import relabelled, serve, service
from tests.tools.deploy.waiting_support import fail, workload

pytestmark = pytest.mark.costly


def ingress(project, name="web", backend="web", port=80):
    path = {
        "path": "/",
        "pathType": "Prefix",
        "backend": {"service": {"name": backend, "port": {"number": port}}},
    }
    return project.make(
        "Ingress", name, "networking.k8s.io/v1", spec={"rules": [{"http": {"paths": [path]}}]}
    )


@pytest.mark.parametrize(
    ("typo", "why"),
    [
        (lambda it: [service(it), ingress(it, backend="wb")], "service/wb, which does not exist"),
        (lambda it: [service(it), ingress(it, port=8)], "service/web, which has no port 8"),
        (lambda it: [service(it, app="typo"), ingress(it)], "service/web selects no pod by app=typo"),
    ],
)
def test_a_route_that_serves_does_not_become_a_dead_end(project, typo, why):
    project.wait = lambda _: None
    for listed in (sound := [service(project), ingress(project)], typo(project), sound):
        project.up(*listed)  # nothing is served yet
    serve(project)
    before = list(map(project.objects.find, sound))
    with pytest.raises(ClusterError, match=why):
        project.up(*typo(project))
    assert list(map(project.objects.find, sound)) == before


@pytest.mark.parametrize("is_of_a_chart", [False, True])
def test_a_dead_end_replaces_no_route(project, is_of_a_chart):
    old = ingress(project)
    rest = [workload(project), service(project)]
    project.up(*rest, project.chart(old) if is_of_a_chart else old)
    assert project.up(*rest, ingress(project, "new", "wb")) == [
        "! nothing is deleted, because ingress/new leads to service/wb, which does not exist"
    ]
    project.up(*rest, ingress(project, "new"))
    assert not project.uid(old)


def test_a_dead_end_keeps_nothing_if_no_route_goes(project):
    project.up(service(project, app="none"), workload(project))
    assert project.up(service(project, app="none")) == ["deployment/web deleted"]


def test_a_service_follows_a_new_selector_once_its_pods_are_ready(project):
    project.up(workload(project), service(project))
    serve(project)
    edited = [relabelled(workload(project)), service(project, app="b")]
    project.wait = fail
    with pytest.raises(ClusterError, match="not ready"):
        project.up(*edited)
    assert project.objects.find(service(project))["spec"]["selector"] == {"app": "a"}
    project.wait = lambda _: None
    project.up(*edited)
    assert project.objects.find(service(project))["spec"]["selector"] == {"app": "b"}


def replica_set(project, owner):
    made = workload(project, "web-1", kind="ReplicaSet")
    made["metadata"]["ownerReferences"] = (
        [meta.controller_reference(project.objects.find(owner))] if owner else []
    )
    return project.objects.apply(made, "controller")[0]


@pytest.mark.parametrize("is_adopted", [False, True])
def test_the_pods_of_a_replaced_deployment_go_after_the_wait(project, is_adopted):
    def collect_garbage(_):
        return replica_set(project, is_adopted and old)

    project.up(old := workload(project))
    pods = replica_set(project, old)
    other = project.by_hand(workload(project, "other", kind="ReplicaSet"))
    project.works = collect_garbage
    project.up(relabelled(workload(project)))
    assert b"Orphan" in project.deletions[0]
    assert (bool(project.uid(pods)), bool(project.uid(other))) == (is_adopted, True)


@pytest.mark.parametrize(
    "given", [{"port": 8080}, {"strategy": {"type": "Recreate"}}, {"kind": "DaemonSet"}, {}]
)
def test_pods_that_cannot_run_twice_go_first(project, given):
    made = workload(project, **given)
    if not given:
        made["spec"]["template"]["spec"]["volumes"] = [
            {"name": "a", "persistentVolumeClaim": {"claimName": "a"}}
        ]
    project.up(made)
    project.up(relabelled(made))
    assert [b"Foreground" in deletion for deletion in project.deletions] == [True]


@pytest.mark.parametrize(("file", "port"), [(None, 0), ("balsa.yaml", 8080)], ids=["piped", "a host port"])
def test_pods_that_could_not_be_pruned_later_go_with_their_deployment(project, file, port):
    project.up(made := workload(project, port=port), file=file)
    replica_set(project, made)
    project.works = lambda _: False
    assert project.up(relabelled(made), file=file) == ["deployment/web replaced"]
    assert [b"Foreground" in deletion for deletion in project.deletions] == [True]


def test_a_renamed_claim_template_says_where_the_data_is(project):
    kept = {"persistentVolumeClaimRetentionPolicy": {}}
    project.up(stateful_set(project, "", **kept))
    renamed = stateful_set(
        project, "", **kept, volumeClaimTemplates=[{"metadata": {"name": "b"}, "spec": CLAIM}]
    )
    _, warning = project.up(renamed)
    assert "It is still in the claims data-db-N" in warning


def test_a_claim_that_would_shrink_gets_a_remedy(project):
    project.up(claim(project))
    status = b'{"status": {"phase": "Bound", "capacity": {"storage": "1Gi"}}}'
    path = f"/api/v1/namespaces/{project.namespace}/persistentvolumeclaims/data/status"
    project.api.request("PATCH", path, status, {"Content-Type": "application/merge-patch+json"})
    with pytest.raises(ClusterError, match="cannot shrink: write `storage: 1Gi` again"):
        project.up(claim(project, spec=CLAIM | {"resources": {"requests": {"storage": "1Mi"}}}))


def test_manifests_for_k3d_get_their_class_and_a_hint_for_traefik(project, monkeypatch):
    data = claim(project, spec=CLAIM | {"storageClassName": "local-path"})
    assert (project.up(data), project.up(data)) == (["storageclass/local-path made like standard"], [])
    made = project.objects.find(project.make("StorageClass", "local-path", "storage.k8s.io/v1"))
    assert (made["provisioner"], meta.annotations(made)) == ("balsa.dev/local-path", {})
    monkeypatch.setattr(objects, "WAIT_S", 0)
    with pytest.raises(ClusterError, match="list Traefik's chart"):
        project.up(data, project.make("Middleware", "a", "traefik.io/v1alpha1"))


def test_a_waiting_command_does_not_switch_a_service_after_another_has_undone_the_edit(project):
    def undo_in_another_command(_):
        with project.run.inventory.unlocked(project.run.progress):
            project.up(workload(project), service(project))

    project.up(workload(project), service(project))
    serve(project)
    project.wait = undo_in_another_command
    project.up(relabelled(workload(project)), service(project, app="b"))
    assert project.objects.find(service(project))["spec"]["selector"] == {"app": "a"}


def test_a_service_that_waits_for_its_pods_gets_the_node_port_of_a_removed_one(project):
    exposed = {"type": "NodePort", "ports": [{"port": 80, "nodePort": 30177}]}
    project.up(workload(project), service(project), project.make("Service", "outside", spec=exposed))
    serve(project)
    merged = project.make("Service", "web", spec=exposed | {"selector": {"app": "b"}})
    project.up(relabelled(workload(project)), merged)
    assert project.objects.find(merged)["spec"]["ports"][0]["nodePort"] == 30177


@pytest.fixture
def run_command(project, monkeypatch):
    """Return a function that runs the command's own steps against an application that serves already."""
    project.up(workload(project), service(project))
    serve(project)
    client = PollingClient(project.home, SimpleNamespace(server=str))
    client.api_context = None
    monkeypatch.setattr(Home, "is_running", lambda _: True)
    contents_only.apply(monkeypatch)
    monkeypatch.setattr(spec_file, "existing", lambda home: (home, client.spec))
    monkeypatch.setattr(start_steps, "PollingClient", lambda *_: client)
    for name in ("wait", "is_ready"):
        monkeypatch.setattr(application, name, Mock())

    def run(*listed):
        file = project.directory / "a.yaml"
        file.write_bytes(b"\n---\n".join(map(orjson.dumps, listed)))
        request = Request(ChangeRequest({}), Description(manifests=[file]), wait_s=60)
        start_steps.start(project.home, request, Progress(sys.stdout, 0.0))

    return run


def test_the_requests_of_one_command_share_their_connections(project, run_command, monkeypatch):
    request = Mock(wraps=balsa_launcher.client.request)
    monkeypatch.setattr(balsa_launcher.client, "request", request)
    run_command(workload(project), service(project))
    pools = [call.kwargs["kept"] for call in request.call_args_list]
    assert len(pools) > 1
    assert pools[0] is not None
    assert all(pool is pools[0] for pool in pools)


@pytest.mark.parametrize(("label", "error"), [("typo", "would no longer answer"), ("b", "is paused")])
def test_a_service_keeps_its_pods_while_the_cluster_lacks_a_process(project, run_command, label, error):
    up.execute.side_effect = ServiceMissing("the scheduler is paused")
    application.is_ready.return_value = False
    with pytest.raises(ClusterError) as raised:
        run_command(relabelled(workload(project)), service(project, app=label))
    assert project.objects.find(service(project))["spec"]["selector"] == {"app": "a"}
    assert error in str(raised.value)


def test_a_repaired_image_is_rolled_out_before_a_service_waits_for_it(project):
    def wait(_):
        (image,) = pins.images_in([project.objects.find(edited[0])])
        if image != "a:latest-balsa-222222222222":
            fail()

    project.up(workload(project), service(project))
    serve(project)
    edited = [relabelled(workload(project)), service(project, app="b")]
    project.wait = wait
    project.builds = {normalise("a"): "sha256:" + "1" * 64}
    with pytest.raises(ClusterError, match="not ready"):
        project.up(*edited)
    project.builds = {normalise("a"): "sha256:" + "2" * 64}
    project.up(*edited)
    assert project.objects.find(service(project))["spec"]["selector"] == {"app": "b"}


def test_a_command_without_a_cluster_file_switches_its_service_although_another_has_run(project):
    def apply_something_else(_):
        with project.run.inventory.unlocked(project.run.progress):
            project.up(project.make("ConfigMap", "other"), file=None)

    project.up(workload(project), service(project), file=None)
    serve(project)
    project.wait = apply_something_else
    project.up(workload(project), relabelled(workload(project, "new")), service(project, app="b"), file=None)
    assert project.objects.find(service(project))["spec"]["selector"] == {"app": "b"}
