"""When a chart gets a new revision, and which release is ours after a failure."""

from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from balsa_launcher.cluster_file.description import Chart
from balsa_launcher.errors import ClusterError
from balsa_launcher.lifecycle.contents import objects, tools
from balsa_tools.deploy import converge, helm, helm_records
from tests.tools.deploy.conftest import Killed
from tests.tools.deploy.converge_support import claim, definition, job, settings, stateful_set
from tests.tools.deploy.releases_support import noted

pytestmark = pytest.mark.costly

UPGRADED = ["chart db"]
UNCHANGED = ["chart db unchanged"]
UNINSTALLED = ["chart db uninstalled"]


@pytest.mark.parametrize(("template", "counts"), [("a: 1", False), ('a: {{ .Files.Get "main.py" }}', True)])
def test_source_code_in_a_charts_folder_counts_only_if_the_chart_can_read_it(tmp_path, template, counts):
    (tmp_path / "templates").mkdir()
    (tmp_path / "templates/a.yaml").write_text(template)
    chart = Chart("db", str(tmp_path))
    before = tools.digest(chart, [tmp_path])
    (tmp_path / "main.py").touch()
    assert (tools.digest(chart, [tmp_path]) != before) == counts
    assert tools.digest(chart, [tmp_path.parent]) != before
    before = tools.digest(chart, [tmp_path])
    (tmp_path / "values.yaml").touch()
    assert tools.digest(chart, [tmp_path]) != before


def test_a_chart_that_renders_other_kinds_for_this_cluster_is_upgraded(project):
    project.up(chart := project.chart(settings(project)))
    project.helm.releases["db"][-1]["manifest"] = ""
    assert project.up(chart) == UPGRADED


def test_a_value_that_the_server_spells_otherwise_is_no_change(project):
    project.up(
        chart := project.chart(quota := project.make("ResourceQuota", "a", spec={"hard": {"cpu": "1000m"}}))
    )
    assert project.up(chart) == UNCHANGED
    project.objects.delete(quota)
    assert project.up(chart) == ["resourcequota/a restored", *UNCHANGED]


def test_putting_a_stateful_set_back_deletes_no_claim_without_a_yes(project):
    project.up(chart := project.chart(stateful_set(project, "whenScaled", replicas=1)))
    project.objects.apply(stateful_set(project, "whenScaled", replicas=2), "kubectl")
    project.by_hand(claim(project, "data-db-1"))
    with pytest.raises(ClusterError, match="would delete persistentvolumeclaim/data-db-1"):
        project.up(chart)


def test_an_upgrade_that_keeps_a_claim_and_has_a_definition_as_a_hook_asks_nothing(project):
    project.up(project.chart(claim(project), hooks=(hooks := (definition(project),))))
    assert project.up(project.chart(claim(project), settings(project), hooks=hooks)) == UPGRADED


def test_a_job_that_has_only_lost_a_field_is_replaced_under_helm_3(project):
    project.up(
        project.chart(
            job(project, "one", workingDir="/a"),
            same := job(project, "one") | {"metadata": {"name": "same", "namespace": project.namespace}},
            stateful_set(project, "whenScaled"),
        )
    )
    project.objects.apply(job(project, "one", workingDir="/a"), "helm3")
    changed = stateful_set(project, "whenScaled")
    changed["spec"]["template"]["spec"]["hostname"] = "other"
    assert project.up(project.chart(job(project, "one"), same, changed)) == [
        "job/migrate replaced",
        *UPGRADED,
    ]


def test_an_object_whose_change_is_forbidden_is_not_replaced(project):
    project.up(project.chart(made := settings(project)))
    before = project.uid(made)
    project.intercept = lambda method, _: (403, b"{}") if method == "PATCH" else None
    with pytest.raises(ClusterError):
        project.up(project.chart(settings(project, data={"a": "c"})))
    assert project.uid(made) == before


def test_a_release_stays_ours_when_the_user_upgrades_it(project):
    project.up(chart := project.chart(settings(project)))
    tools.install(project.home, chart)
    assert project.up() == UNINSTALLED


@pytest.mark.parametrize("status", ["deployed", "uninstalled"])
def test_a_release_of_the_users_becomes_ours_only_if_it_was_uninstalled(project, status):
    tools.install(project.home, chart := project.chart(settings(project)))
    project.helm.releases["db"][-1]["info"]["status"] = status
    project.up(chart)
    assert (project.up() == UNINSTALLED) == (status == "uninstalled")


def test_an_installation_of_which_helm_has_kept_nothing_is_begun_again(project, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(helm, "upgrade", Mock())
        with pytest.raises(ClusterError, match="does not find its release"):
            project.up(chart := project.chart(settings(project)))
    assert project.up(chart) == UPGRADED


@pytest.mark.parametrize("driver", ["secret", "configmap"])
def test_an_upgrade_whose_helm_was_killed_is_finished(project, monkeypatch, driver):
    monkeypatch.setenv("HELM_DRIVER", driver)
    record = project.make({"secret": "Secret", "configmap": "ConfigMap"}[driver], "sh.helm.release.v1.db.v2")
    project.up(project.chart(settings(project)))
    first = project.helm._secret("db")
    history = project.helm.releases["db"]
    project.helm._secret = lambda _: record if history[1:] else first
    project.helm.before_applying = Mock(side_effect=[Killed, None])
    with pytest.raises(Killed):
        project.up(chart := project.chart(settings(project, "b")))
    assert project.up(chart) == [*UPGRADED, "configmap/a deleted"]


def test_a_revision_that_was_deployed_before_the_kill_keeps_its_record(project, monkeypatch):
    upgrade = helm.upgrade
    monkeypatch.setattr(helm, "upgrade", lambda *given: upgrade(*given) or project.kill())
    with pytest.raises(Killed):
        project.up(chart := project.chart(settings(project)))
    assert (project.up(chart), bool(project.uid(project.make("Secret", "sh.helm.release.v1.db.v1")))) == (
        UNCHANGED,
        True,
    )


def test_a_pending_release_of_the_users_is_not_touched(project):
    project.helm.before_applying = project.kill
    with pytest.raises(Killed):
        tools.install(project.home, chart := project.chart(settings(project)))
    with pytest.raises(ClusterError, match="another operation is in progress"):
        project.up(chart)


def test_an_object_that_somebody_else_has_made_is_not_replaced_for_a_chart(project):
    project.up(project.chart(settings(project)))
    project.by_hand(job(project, "one"))
    with pytest.raises(ClusterError, match="somebody else has made it"):
        project.up(project.chart(settings(project), job(project, "two")))


def test_helm_does_not_run_while_an_object_of_its_chart_is_being_deleted(project, monkeypatch):
    monkeypatch.setattr(objects, "_GONE_TIMEOUT_S", -1)
    project.up(project.chart(held := settings(project, metadata={"finalizers": ["a.io/b"]})))
    project.objects.delete(held)
    with pytest.raises(ClusterError, match="is still being deleted"):
        project.up(project.chart(held, settings(project, "b")))


@pytest.mark.parametrize("title", ["", "db"])
def test_the_folder_of_a_local_chart_is_noted(project, title):
    project.up(chart := replace(project.chart(settings(project)), title=title))
    (entry,) = noted(project).releases.values()
    assert (entry.source, entry.generated) == (Path(chart.source).name if title else "", [])


@pytest.mark.parametrize("is_first", [True, False])
def test_of_a_killed_helm_only_what_no_earlier_revision_has_is_noted(project, monkeypatch, is_first):
    if not is_first:
        project.up(project.chart(settings(project)))
    project.intercept = lambda method, url: (
        project.kill() if (method, url.path[-2:]) == ("PATCH", "/b") else None
    )
    with pytest.raises(Killed):
        project.up(chart := project.chart(settings(project), settings(project, "b")))
    assert noted(project).releases[helm.name_of(chart)].underway
    monkeypatch.setattr(helm, "plan", Mock(side_effect=Killed))
    with pytest.raises(Killed):
        project.up(chart)
    assert [obj.name for obj in noted(project).objects] == (["a", "b"] if is_first else ["b"])


def test_only_what_helm_would_delete_is_taken_over_and_a_plain_secret_needs_no_yes(project, monkeypatch):
    secret = project.make("Secret", "dropped", data={"a": "MQ=="})
    project.up(project.chart(settings(project), kept := settings(project, "kept"), secret))
    annotations = {"annotations": {"helm.sh/resource-policy": "keep"}}
    project.objects.apply(project.make("ConfigMap", "kept", metadata=annotations), "kubectl")
    with monkeypatch.context() as patch:
        patch.setattr(helm, "upgrade", Mock(side_effect=Killed))
        with pytest.raises(Killed):
            project.up(project.chart(settings(project)))
    assert [obj.name for obj in noted(project).objects] == ["dropped"]
    assert project.up(project.chart(settings(project))) == [*UPGRADED, "secret/dropped deleted"]
    assert project.uid(kept)


def test_a_chart_gets_back_only_what_it_has_dropped_itself(project):
    project.by_hand(data := claim(project))
    project.up(data)
    project.works = lambda _: False
    project.up(project.chart(data))
    assert [obj.name for obj in noted(project).objects] == ["data"]


def test_a_hook_that_is_a_claim_is_made_again_with_a_yes(project):
    project.agrees = True
    for name in "ab":
        assert (
            project.up(project.chart(settings(project, data={"a": name}), hooks=(claim(project),)))
            == UPGRADED
        )


def test_an_object_that_a_chart_gets_back_is_left_as_helm_and_its_hooks_have_made_it(project, monkeypatch):
    def upgrade_with_a_hook(*given):
        upgrade(*given)
        project.objects.apply(settings(project, data={"a": "migrated"}), "hook")

    upgrade = helm.upgrade
    project.works = lambda _: False
    project.up(first := project.chart(settings(project)))
    project.up(project.chart(settings(project, "b")))
    monkeypatch.setattr(helm, "upgrade", upgrade_with_a_hook)
    project.up(first)
    live = project.objects.find(settings(project))
    assert live["data"] == {"a": "migrated"}
    assert "balsa-adopt" not in [field["manager"] for field in live["metadata"]["managedFields"]]


def test_a_new_release_asks_nothing_about_an_object_that_it_may_not_adopt(project):
    project.by_hand(project.make("Secret", "a", data={"key": "MQ=="}))
    project.up(placeholder := project.make("Secret", "a", data={"key": ""}))
    project.helm.before_applying = Mock(side_effect=ClusterError("invalid ownership metadata"))
    with pytest.raises(ClusterError, match="invalid ownership metadata"):
        project.up(project.chart(placeholder))
    assert project.asked == []


def test_a_move_into_a_chart_without_replicas_deletes_no_claim_without_a_yes(project):
    project.up(database := stateful_set(project, "whenScaled", replicas=2))
    project.by_hand(claim(project, "data-db-1"))
    chart = project.chart(stateful_set(project, "whenScaled"))
    with pytest.raises(ClusterError, match="down would delete persistentvolumeclaim/data-db-1"):
        project.up(chart)
    assert project.objects.find(database)["spec"]["replicas"] == 2
    project.agrees = True
    project.up(chart)
    assert project.objects.find(database)["spec"]["replicas"] == 1


def test_an_object_that_somebody_has_made_again_does_not_go_with_an_unchanged_chart(project):
    account = project.make("ServiceAccount", "a", automountServiceAccountToken=False)
    project.up(chart := project.chart(account))
    project.by_hand(account | {"automountServiceAccountToken": True})
    project.up(chart)
    project.up()
    assert project.uid(account)


@pytest.mark.parametrize(
    "dropped", [{"replicas": 2}, {"ordinals": {"start": 1}}], ids=["replicas", "ordinals"]
)
def test_a_field_that_helm_3_would_remove_deletes_no_claim_without_a_yes(project, dropped):
    project.helm.version = "v3.19.0"
    project.up(project.chart(database := stateful_set(project, "whenScaled", **dropped)))
    # Helm 3 does not apply on the server, so a dry run of such an apply removes none of its fields.
    project.objects.apply(database, "helm3")
    project.by_hand(claim(project, "data-db-1"))
    with pytest.raises(ClusterError, match="down would delete persistentvolumeclaim/data-db-1"):
        project.up(project.chart(stateful_set(project, "whenScaled")))


def test_a_chart_that_needs_the_cluster_keeps_only_its_generated_config_map(project, monkeypatch):
    monkeypatch.setattr(converge, "_try_render_chart", lambda _: None)
    generated = settings(project, data={"id": "RANDOM"})
    plain = settings(project, "plain")
    project.up(project.chart(generated, plain))
    project.up(project.chart(settings(project, "other")))
    assert project.uid(generated)
    assert not project.uid(plain)


@pytest.mark.parametrize(("field", "rotated"), [("data", "bmV3"), ("stringData", "new")])
def test_an_unchanged_chart_keeps_a_new_password_that_it_looks_up(project, monkeypatch, field, rotated):
    secret = project.make("Secret", "a", **{field: {"password": "RANDOM", "salt": "RANDOM"}})
    project.up(chart := project.chart(secret))
    salt = project.objects.find(secret)["data"]["salt"]
    project.objects.apply(project.make("Secret", "a", data={"password": "bmV3", "salt": "bmV3"}), "kubectl")
    planned = helm.plan(project.home, chart)
    planned.objects[0][field]["password"] = rotated
    monkeypatch.setattr(helm, "plan", lambda *_: planned)
    project.up(chart)
    assert project.objects.find(secret)["data"] == {"password": "bmV3", "salt": salt}


def test_a_generated_value_stays_protected_if_the_upgrade_that_would_replace_it_fails(project):
    project.up(project.chart(generated := settings(project, data={"id": "RANDOM"})))
    project.helm.before_applying = Mock(side_effect=ClusterError("refused"))
    with pytest.raises(ClusterError, match="refused"):
        project.up(project.chart(settings(project, data={"id": "fixed"})))
    project.up()
    assert project.uid(generated)


@pytest.mark.parametrize(("kind", "has_preview"), [("Secret", False), ("ConfigMap", True)])
def test_a_generated_value_is_protected_after_a_killed_installation(project, monkeypatch, kind, has_preview):
    if not has_preview:
        monkeypatch.setattr(converge, "_try_render_chart", lambda _: None)
    upgrade = helm.upgrade
    monkeypatch.setattr(helm, "upgrade", lambda *given: upgrade(*given) or project.kill())
    with pytest.raises(Killed):
        project.up(project.chart(generated := project.make(kind, "a", data={"id": "RANDOM"})))
    project.up()
    assert project.uid(generated)


def test_a_chart_that_needs_the_cluster_forgets_a_generated_object_that_it_has_dropped(project, monkeypatch):
    monkeypatch.setattr(converge, "_try_render_chart", lambda _: None)
    project.up(project.chart(settings(project, data={"id": "RANDOM"})))
    project.up(chart := project.chart(settings(project, "other")))
    assert noted(project).releases[helm.name_of(chart)].generated == []


def test_a_secret_counts_as_generated_if_neither_a_record_nor_a_preview_tells(project, monkeypatch):
    monkeypatch.setattr(converge, "_try_render_chart", lambda _: None)
    project.up(chart := project.chart(secret := project.make("Secret", "a", data={"id": "RANDOM"})))
    inventory = noted(project)
    inventory.releases[helm.name_of(chart)].generated = None
    inventory.save()
    project.up(chart)
    assert noted(project).is_generated(project.objects.find(secret))


def test_an_object_that_is_restored_after_a_foreign_one_has_gone_belongs_to_the_release(project, monkeypatch):
    project.up(chart := project.chart(wanted := settings(project)))
    project.objects.delete(project.by_hand(settings(project, metadata={"finalizers": ["a.io/b"]})))
    # This apply removes the finalizer.
    monkeypatch.setattr(project.objects, "await_gone", lambda _: project.objects.apply(wanted, "kubectl"))
    project.up(chart)
    assert helm.release_of(project.objects.find(wanted)) == helm.name_of(chart)


def test_a_chart_with_a_custom_resource_whose_data_is_a_list_is_unchanged(project):
    group = project.by_hand(definition(project))["spec"]["group"]
    project.api.wait(1)
    project.up(chart := project.chart(project.make("Db", "a", f"{group}/v1", data=["a"])))
    assert project.up(chart) == UNCHANGED


@pytest.mark.parametrize(("version", "earlier"), [("v4.2.0", {"replicas": 2}), ("v3.19.0", {})])
def test_replicas_that_helm_leaves_to_another_manager_need_no_yes(project, version, earlier):
    project.helm.version = version
    project.up(project.chart(stateful_set(project, "whenScaled", **earlier)))
    project.objects.apply(stateful_set(project, "whenScaled", replicas=2), "kubectl")
    project.by_hand(claim(project, "data-db-1"))
    assert project.up(project.chart(stateful_set(project, "whenScaled"), settings(project))) == UPGRADED


@pytest.fixture
def helm_3_database(project):
    """Install a StatefulSet of two replicas with Helm 3."""
    project.helm.version = "v3.19.0"
    project.up(project.chart(database := stateful_set(project, "whenScaled", replicas=2)))
    return database


@pytest.mark.usefixtures("helm_3_database")
def test_an_explicit_scale_down_with_helm_3_asks_once(project):
    project.by_hand(claim(project, "data-db-1"))
    project.agrees = True
    project.up(project.chart(stateful_set(project, "whenScaled", replicas=1)))
    assert len(project.asked) == 1


def test_helm_3_recreates_a_deleted_stateful_set_whose_replicas_were_dropped(project, helm_3_database):
    project.objects.delete(helm_3_database)
    project.up(project.chart(stateful_set(project, "whenScaled")))
    assert project.uid(helm_3_database)


def test_a_stateful_set_that_has_lost_its_spec_is_refused_with_helm_3(project, helm_3_database):
    uid = project.uid(helm_3_database)
    with pytest.raises(ClusterError, match="spec"):
        project.up(project.chart(project.make("StatefulSet", "db", "apps/v1")))
    assert project.uid(helm_3_database) == uid


def test_a_new_build_adds_a_revision_without_an_upgrade(project, monkeypatch):
    monkeypatch.setattr(helm_records, "add_revision", add_revision := Mock())
    project.up(chart := project.chart(workload := stateful_set(project, "whenDeleted")))
    project.builds = {"docker.io/library/a:latest": "sha256:" + "1" * 64}
    assert project.up(chart) == ["statefulset/db updated", "chart db updated"]
    (container,) = project.objects.find(workload)["spec"]["template"]["spec"]["containers"]
    assert (container["image"], add_revision.call_count) == ("a:latest-balsa-111111111111", 1)


def test_a_deleted_workload_is_restored_and_not_updated(project):
    project.up(chart := project.chart(workload := stateful_set(project, "whenScaled")))
    project.objects.delete(workload)
    assert project.up(chart) == ["statefulset/db restored", *UNCHANGED]


def test_a_failed_release_of_the_same_chart_is_upgraded(project):
    project.up(chart := project.chart(settings(project)))
    project.helm.releases["db"][-1]["info"]["status"] = "failed"
    assert project.up(chart) == UPGRADED


def test_a_rebuild_leaves_out_only_the_jobs_that_were_deleted(project):
    waited_for = []
    project.up(*(listed := (job(project, "a"), settings(project))))
    project.works = lambda made: waited_for.append({obj["kind"] for obj in made}) or True
    project.up(*listed, is_rebuild=True)
    for obj in listed:
        project.objects.delete(obj, "Background")
    project.up(*listed, is_rebuild=True)
    assert waited_for == [{"Job", "ConfigMap"}, {"ConfigMap"}]
