"""Work for a namespace or an object that is gone leaves nothing behind, and spares the next one of its name."""

from __future__ import annotations

import pytest

from control_plane.api import namespace_precondition
from tests.control_plane.apiserver.local import Local
from tests.control_plane.apiserver.races import CRD, hold_in_webhook, install, replica_of

NAMESPACES = "/api/v1/namespaces"
TENANT, SECRETS = f"{NAMESPACES}/tenant", f"{NAMESPACES}/tenant/secrets"


def named(name):
    return {"metadata": {"name": name}}


@pytest.fixture
def api(tmp_path):
    with Local(tmp_path) as local:
        local.create(NAMESPACES, named("tenant"))
        yield local


def remove_namespace(api):
    api.request("DELETE", TENANT)
    assert api.request("PUT", f"{TENANT}/finalize", api.get(TENANT) | {"spec": {}}).status == 200


@pytest.mark.parametrize(
    ("meanwhile", "status"),
    [
        (lambda api: api.patch(TENANT, {"metadata": {"labels": {"a": "b"}}}), 201),
        (lambda api: api.request("DELETE", TENANT), 403),
        (remove_namespace, 404),
    ],
    ids=["labelled", "terminating", "gone"],
)
def test_a_create_depends_on_its_namespace_at_the_moment_of_the_write(api, meanwhile, status):
    released = hold_in_webhook(api, "CREATE", "secrets")
    creating = api.begin(api.send("POST", SECRETS, named("late")))
    api.wait(1)
    meanwhile(api)
    released.set()
    assert api.run(creating).status == status
    assert len(api.get(SECRETS)["items"]) == (status == 201)


def test_a_lagging_server_creates_nothing_in_a_terminating_namespace(api):
    with replica_of(api) as replica:
        replica.fall_behind()
        api.request("DELETE", TENANT)
        refusal = replica.api.request("POST", SECRETS, named("late")).body
    assert refusal["details"]["causes"][0]["reason"] == "NamespaceTerminating"


@pytest.mark.parametrize("path", [SECRETS, f"{SECRETS}/same"], ids=["collection", "object"])
def test_a_deletion_for_one_namespace_spares_the_next_of_its_name(api, path):
    old = {namespace_precondition.HEADER: api.get(TENANT)["metadata"]["uid"]}
    remove_namespace(api)
    new = {namespace_precondition.HEADER: api.create(NAMESPACES, named("tenant"))["metadata"]["uid"]}
    api.create(SECRETS, named("same"))
    assert api.request("DELETE", path, None, old).status == 409
    assert api.request("DELETE", path, None, new).status == 200
    assert api.get(SECRETS)["items"] == []


def test_a_lagging_server_spares_an_api_service_that_replaced_that_of_a_definition(api):
    services = "/apis/apiregistration.k8s.io/v1/apiservices"
    install(api)
    with replica_of(api) as replica:
        replica.fall_behind()
        api.request("DELETE", CRD)
        api.until(lambda: api.request("GET", f"{services}/v1.example.test").status == 404)
        spec = {"group": "example.test", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1}
        api.create(services, named("v1.example.test") | {"spec": spec})
        replica.catch_up()
    assert api.request("GET", f"{services}/v1.example.test").status == 200
