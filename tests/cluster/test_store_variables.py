"""Which store a command or a child process is led to."""

import os
from unittest import mock

import pytest

from cluster import store_variables
from cluster.chaos import environment
from cluster.commands import env, parser, suggestions
from cluster.commands.store import connection
from cluster.errors import ClusterError
from cluster.past import command_runner


def variables(**values):
    return {f"ETCDCTL_{name}": value for name, value in values.items()}


OWN = variables(ENDPOINTS="https://127.0.0.1:1,https://127.0.0.1:2", CACERT="ca", CERT="crt", KEY="key")
OTHER = variables(ENDPOINTS="http://127.0.0.1:3", USER="ann", PASSWORD="secret")


@pytest.fixture(autouse=True)
def _own_environment():
    kept = {name: value for name, value in os.environ.items() if not name.startswith("ETCDCTL_")}
    with mock.patch.dict(os.environ, kept, clear=True):
        yield


@pytest.mark.parametrize(
    ("inherited", "kept"),
    [
        pytest.param(OTHER, {}, id="another store"),
        pytest.param(variables(DISCOVERY_SRV="example.com", USER="ann"), {}, id="discovery"),
        pytest.param(variables(USER="ann:secret"), variables(USER="ann:secret"), id="only a login"),
        pytest.param(OTHER | variables(WRITE_OUT="json"), variables(WRITE_OUT="json"), id="a preference"),
    ],
)
def test_nothing_of_another_store_survives_a_replacement(inherited, kept):
    assert store_variables.replaced(inherited, OWN) == OWN | kept


@pytest.mark.parametrize(
    ("inherited", "added"),
    [
        pytest.param({}, "ENDPOINTS CACERT CERT KEY", id="nothing"),
        pytest.param(OTHER, "", id="another store"),
        pytest.param(variables(ENDPOINTS=""), "", id="an empty variable"),
        pytest.param(variables(ENDPOINTS="localhost:2"), "CACERT CERT KEY", id="one member"),
        pytest.param(variables(CERT="mine"), "ENDPOINTS CACERT", id="a certificate with its key"),
    ],
)
def test_only_what_the_user_has_not_set_is_completed(inherited, added):
    expected = inherited | {name: OWN[name] for name in variables(**dict.fromkeys(added.split()))}
    assert store_variables.completed(inherited, OWN) == expected


def test_a_past_state_leads_to_no_live_store_or_cluster():
    os.environ |= OWN | {"HELM_KUBECONTEXT": "live"}
    seen = command_runner.environment("kubeconfig", "cache")
    assert {name: seen[name] for name in seen if name.startswith(("ETCDCTL_", "HELM_KUBE"))} == variables(
        ENDPOINTS=store_variables.NOWHERE
    )
    os.environ |= seen
    with pytest.raises(ClusterError, match="knows only the present"):
        env.lead_to_own_store(["store", "snapshot", "save", "file"])
    env.lead_to_own_store(["store", "snapshot", "status", "file"])


def test_a_check_of_chaos_gets_the_variables_unless_it_has_the_flags(sim):
    sim.balsa("up --store-only")
    assert environment.of_checks(sim.home, ["./test.sh"])["ETCDCTL_ENDPOINTS"].count("https://") == 3
    assert "ETCDCTL_ENDPOINTS" not in environment.of_checks(
        sim.home, ["etcdctl", "--endpoints=:1", "get", "a"]
    )


def test_a_backup_of_another_store_comes_with_a_warning(sim, capsys):
    sim.balsa("up --store-only")
    os.environ |= OTHER
    env.lead_to_own_store(["store", "snapshot", "save", "file"])
    assert "ETCDCTL_ENDPOINTS names http://127.0.0.1:3" in capsys.readouterr().err
    assert {name: os.environ[name] for name in os.environ if name.startswith("ETCDCTL_")} == OTHER


def test_an_exported_login_applies_unless_it_is_for_another_store(sim):
    sim.balsa("up --store-only")
    args = parser._parse(["store", "get", "a"])
    os.environ |= variables(USER="ann", PASSWORD="secret")
    assert connection.find(args).login.user == "ann"
    os.environ |= OTHER
    assert connection.find(args).login is None


def test_flags_may_stand_before_snapshot_save():
    words = suggestions.with_store_action_first(["store", "--endpoints", ":1", "snapshot", "save", "file"])
    assert words == ["store", "snapshot", "save", "--endpoints", ":1", "file"]
