"""A definition that is changed, deleted or installed again, while work for its earlier state is under way."""

from __future__ import annotations

import json

import pytest

from tests.control_plane.apiserver.local import Local
from tests.control_plane.apiserver.races import (
    CRD,
    WIDGETS,
    hold_in_webhook,
    install,
    replica_of,
    schema_with,
    widget,
)

SIZE = {"type": "integer", "default": 3}


@pytest.fixture
def api(tmp_path):
    with Local(tmp_path) as local:
        yield local


def uninstall(api):
    api.request("DELETE", CRD)
    api.until(lambda: api.request("GET", CRD).status == 404)


def names(api):
    return [each["metadata"]["name"] for each in api.get(WIDGETS)["items"]]


def watch(api, version):
    async def events():
        url = api.url(f"{WIDGETS}?watch=true&timeoutSeconds=20&resourceVersion={version}")
        async with api.session().get(url) as answer:
            return [json.loads(line) async for line in answer.content]

    return api.begin(events())


def test_a_clean_up_ends_when_the_user_removes_its_finalizer(api):
    install(api)
    api.create(WIDGETS, widget("stuck", finalizers=["example.test/operator"]))
    api.request("DELETE", CRD)
    api.wait(5)
    api.patch(CRD, {"metadata": {"finalizers": []}})
    install(api)
    api.create(WIDGETS, widget("new"))
    api.wait(70)
    assert names(api) == ["new", "stuck"]


def test_a_lagging_server_deletes_no_object_of_the_next_definition(api):
    install(api)
    api.create(WIDGETS, widget("same"))
    with replica_of(api) as replica:
        replica.fall_behind()
        uninstall(api)
        install(api)
        for name in ("new", "same"):
            api.create(WIDGETS, widget(name))
        replica.catch_up()
        api.wait(5)
    assert names(api) == ["new", "same"]


def test_a_lagging_server_asks_for_a_retry_of_a_create_for_the_next_definition(api):
    install(api)
    with replica_of(api) as replica:
        replica.fall_behind()
        uninstall(api)
        install(api)
        answer = replica.api.request("POST", WIDGETS, widget("valid"))
    assert (answer.status, answer.headers.get("retry-after")) == (429, "1")


def test_a_create_in_a_webhook_does_not_outlive_its_definition(api):
    install(api)
    released = hold_in_webhook(api, "CREATE", "widgets")
    creating = api.begin(api.send("POST", WIDGETS, widget("late")))
    api.wait(1)
    uninstall(api)
    released.set()
    assert api.run(creating).status == 404
    install(api)
    assert names(api) == []


def test_apply_creates_nothing_while_the_definition_is_being_deleted(api):
    install(api)
    api.create(WIDGETS, widget("stuck", finalizers=["example.test/operator"]))
    api.request("DELETE", CRD)
    headers = {"Content-Type": "application/apply-patch+yaml"}
    assert api.request("PATCH", f"{WIDGETS}/late?fieldManager=m", widget("late"), headers).status == 405


def test_a_watch_ends_after_the_deletions_of_all_objects(api):
    install(api)
    made = [api.create(WIDGETS, widget(name)) for name in "abc"]
    watching, began_s = watch(api, made[-1]["metadata"]["resourceVersion"]), api.now_s
    api.request("DELETE", CRD)
    assert [each["type"] for each in api.run(watching)] == ["DELETED"] * 3
    assert api.now_s < began_s + 20, "the watch ended by its timeout"


def test_a_watch_ends_when_the_schema_changes_and_cannot_resume_from_before(api):
    install(api)
    version = api.get(WIDGETS)["metadata"]["resourceVersion"]
    watching = watch(api, version)
    api.create(WIDGETS, widget("a"))
    api.patch(CRD, {"spec": {"versions": schema_with(size=SIZE)}})
    api.wait(1)
    api.create(WIDGETS, widget("b"))
    assert [each["object"]["metadata"]["name"] for each in api.run(watching)] == ["a"]
    assert [each["object"]["code"] for each in api.run(watch(api, version))] == [410]


def test_a_watch_that_resumes_after_a_restart_gets_the_defaults(api):
    install(api)
    version = api.get(WIDGETS)["metadata"]["resourceVersion"]
    api.create(WIDGETS, widget("a"))
    api.request("DELETE", f"{WIDGETS}/a")
    api.patch(CRD, {"spec": {"versions": schema_with(size=SIZE)}})
    api.restart()
    events = api.run(watch(api, version))
    assert [(each["type"], each["object"].get("size")) for each in events] == [("ADDED", 3), ("DELETED", 3)]


def test_a_watch_of_the_earlier_definition_leaves_no_outdated_conversion_behind(api):
    def versions(**properties):
        (first,) = schema_with(**properties)
        return {"spec": {"versions": [first | {"storage": False}, first | {"name": "v2"}]}}

    install(api)
    api.patch(CRD, versions())
    with replica_of(api) as replica:
        watching = watch(replica.api, api.get(WIDGETS)["metadata"]["resourceVersion"])
        replica.fall_behind()
        api.patch(CRD, versions(size=SIZE))
        api.wait(1)
        api.create(WIDGETS, widget("a"))
        replica.catch_up(at_once=True)
        api.run(watching)
        assert replica.api.get(f"{WIDGETS}/a")["size"] == 3


def test_a_lagging_server_does_not_deny_that_a_resource_exists(api):
    with replica_of(api) as replica:
        replica.fall_behind()
        install(api)
        api.create(WIDGETS, widget("owner"))
        assert replica.api.request("GET", f"{WIDGETS}/owner").status == 503
        assert replica.api.request("GET", "/apis", None, {"Cache-Control": "no-cache"}).status == 503
        assert replica.api.request("GET", "/apis").status == 200
        replica.catch_up()
        assert replica.api.request("GET", f"{WIDGETS}/owner").status == 200
