"""`balsa test-operator` finds the bug of each toy operator, and none in the sound one."""

import asyncio
import json
import re
import shlex
import sys
import tempfile
from types import SimpleNamespace

import pytest

from cluster.commands import sweep as command
from cluster.snapshots.informers import Informers
from cluster.sweep import operators, programs, stage
from tests.cluster.simulated.store import WatchedStore
from tests.cluster.sweep import toys
from tests.tables import text

CREATE, BOTH = "--scenario 'create shop'", "--scenario 'create shop' 'delete shop'"


@pytest.fixture
def sweep(sim, monkeypatch):
    WatchedStore(monkeypatch)
    monkeypatch.setattr(tempfile, "tempdir", str(sim.directory))
    monkeypatch.setattr(command, "uvloop", SimpleNamespace(run=asyncio.run))
    monkeypatch.setattr(command.logging, "disable", lambda _: None)
    monkeypatch.setattr(Informers, "reach", lambda *_: asyncio.sleep(0.125))
    monkeypatch.setattr(stage, "Proxy", toys.Proxy)
    for module in (operators, programs):
        monkeypatch.setattr(module, "Program", toys.Program)

    def run(operator, flags):
        """Leave out the start of the cluster, and the flags that all tests have."""
        usual = f"test-operator --settle 0.4s --operator {shlex.quote(operator)}"
        monkeypatch.setattr(sys, "argv", ["balsa", *shlex.split(f"{usual} {flags}")])
        output = sim.balsa(f"{usual} {flags}").replace(usual, "…")
        return re.sub(r"(?s)^2> starting.*?ready after \S+ s\n", "", output)

    return run


def trials(output):
    document = json.JSONDecoder().raw_decode(output[output.index("{") :])[0]
    return [
        f"{each['fault']}: {each['verdict']} in {each['seconds']}" for each in document["trials"]
    ], document


def test_a_sound_operator(sweep):
    output = sweep("operator", f"{BOTH} --only '410,stale@3,kill@1,lose@2,429@4' -o json")
    found, document = trials(output)
    assert found == [
        "stale@3: same in 0.76",
        "410@1: same in 0.56",
        "410@2: same in 0.64",
        "kill@1: same in 0.42",
        "lose@2: same in 0.4",
        "429@4: same in 0.48",
    ]
    assert (document["writes"], document["status"], document["runs"]) == (
        ["create Secret/shop-a", "create Secret/shop-b", "delete Secret/shop-a", "delete Secret/shop-b"],
        0,
        6,
    )
    assert (document["restore_s"], document["seconds"]) == (0.0, 8.7)


def test_an_operator_that_cannot_be_killed_between_two_writes(sweep, sim):
    output = sweep(
        "operator trusts-a", f"{CREATE} --only=kill,lose@1 --retry-timeout 3s --junit j.xml --report r.html"
    )
    assert output == text("""
        2 writes, 3 runs: 2 differ from the baseline run
        ✗ killed after write 1 (create Secret/shop-a): Secret/shop-b never appears
          seen after: create shop
          the last writes:
            create Secret/shop-a: 201 (then the operator is killed)
          the operator's log:
            --- the operator is killed, and starts again
          again: balsa … --scenario 'create shop' --retry-timeout 3s --only kill@1
        ✗ no answer to write 1 (create Secret/shop-a): Secret/shop-b never appears
          again: balsa … --scenario 'create shop' --retry-timeout 3s --only lose@1
        wrote r.html
        wrote j.xml
        exit 1
    """)
    junit = (sim.directory / "j.xml").read_text()
    assert re.findall(r'<testsuite .*?>|<testcase.*? name="(.*?)" time="(.*?)"', junit)[1:] == [
        ("baseline: without any fault", "0.0"),
        ("kill@1: killed after write 1 (create Secret/shop-a)", "4.7"),
        ("kill@2: killed after write 2 (create Secret/shop-b)", "0.45"),
        ("lose@1: no answer to write 1 (create Secret/shop-a)", "2.46"),
    ]
    assert 'tests="4"' in junit
    assert 'failures="2" skipped="0"' in junit
    assert "Killed after write 1 (create Secret/shop-a)" in (sim.directory / "r.html").read_text()


def test_an_operator_that_misses_a_deletion(sweep):
    found, document = trials(
        sweep("operator needs-events", f"{BOTH} --only 410,stale@3 --retry-timeout 1s -o json")
    )
    assert found == ["stale@3: same in 0.76", "410@1: same in 0.56", "410@2: differs in 3.16"]
    assert [(each["cause"], each["step"], len(each["differences"])) for each in document["findings"]] == [
        ("watches broken with 410 from the scenario's change 2 on", "delete shop", 2)
    ]


def test_only_the_first_waits_for_a_retry_that_never_comes(sweep):
    flags = f"{CREATE} 'create depot' --only 500,429@1 --retry-timeout 4s -o json"
    assert trials(sweep("operator gives-up", flags))[0] == [
        "500@1: differs in 5.54",
        "500@2: differs in 2.38",
        "500@3: differs in 5.88",
        "500@4: differs in 2.68",
        "429@1: differs in 2.34",
    ]


def test_a_late_retry_is_no_finding(sweep):
    assert sweep("operator none 5", f"{CREATE} --only 500,429@1") == text("""
        2>   500@2 again
        2 writes, 3 runs: none differs from the baseline run
        ! 3 runs reached the baseline state only after up to 5 s; a shorter retry delay speeds the sweep up
    """)


def test_what_does_not_fit_into_the_budget(sweep, sim):
    assert sweep("operator gives-up", f"{CREATE} --only 500 --budget 2s --junit j.xml") == text("""
        2 writes, 0 runs: none differs from the baseline run
        ! 2 runs did not fit into the budget
        wrote j.xml
        exit 3
    """)
    assert re.findall(r'skipped(?: message)?="(.*?)"', (sim.directory / "j.xml").read_text()) == [
        "2",
        "not run",
        "not run",
    ]


def test_what_is_ignored_may_differ(sweep):
    assert (
        sweep("operator trusts-a", f"{CREATE} --only kill@1 --ignore 'secret/*-b'")
        == "2 writes, 1 run: none differs from the baseline run\n"
    )


def test_an_operator_that_never_rests(sweep):
    lines = sweep("restless", f"{CREATE} --timeout 8s -o json")
    (finding,) = trials(lines)[1]["findings"]
    assert (finding["differences"][0]["text"], finding["replay"]) == (
        "the writes never stop: Secret/busy changed 82 times",
        "balsa … --scenario 'create shop' --timeout 8s",
    )
    assert (len(finding["writes"]), finding["writes"][30]) == (61, "… 22 more")


def test_an_operator_that_proves_nothing(sweep):
    assert sweep("idle", CREATE) == (
        "2> balsa: the operator writes nothing in this scenario. Its log:\n2> \nexit 3\n"
    )
    assert sweep("hang", f"{CREATE} --timeout 2s") == (
        "2> balsa: without any fault, the operator reads no object from the API server\n"
        "2> The operator's log:\n"
        "2> \n"
        "exit 3\n"
    )


def test_an_operator_that_ends_is_started_again_with_a_backoff(sweep):
    output = sweep("exit 3", "--scenario hang --timeout 6s")
    assert (
        output.splitlines()[0]
        == "2> balsa: without any fault, the scenario does not end within 6 s: it printed nothing"
    )
    assert output.count("--- the operator has ended with status 3") == 6


def test_a_scenario_or_a_check_that_fails_without_a_fault(sweep):
    assert sweep("operator", "--scenario 'exit 2'") == (
        "2> balsa: without any fault, the scenario ends with status 2: two three four\n"
        "2> The operator's log:\n"
        "2> \n"
        "exit 3\n"
    )
    assert sweep("operator", f"{CREATE} --check 'exit 0' --check 'exit 1'") == (
        "2> balsa: without any fault, the check `exit 1` ends with status 1: two three four\n"
        "2> The operator's log:\n"
        "2> \n"
        "exit 3\n"
    )


def test_an_interrupted_sweep_reports_what_it_has(sweep, sim):
    def interrupt():
        raise KeyboardInterrupt

    sim.clock.after(6, interrupt)
    assert sweep("operator", CREATE) == text("""
        2 writes, 4 runs: none differs from the baseline run
        ! 7 runs did not fit into the budget
        exit 130
    """)


def test_wrong_flags(sweep, sim):
    files = {
        "crd.yaml": "{apiVersion: v1, kind: CustomResourceDefinition, metadata: {name: a}}",
        "bare.yaml": "{apiVersion: apps/v1, kind: Deployment, metadata: {name: shop}}",
        "empty.yaml": "",
    }
    for name, content in files.items():
        (sim.directory / name).write_text(content)
    outputs = [
        sweep("operator", f"{CREATE} --only melt"),
        sweep("operator", f"{CREATE} --ignore /"),
        sweep("operator", f"{CREATE} --check ' '"),
        sweep("operator", f"{CREATE} --report a/b"),
        sweep("operator", f"{CREATE} --budget 0s"),
        sweep("operator", "--scenario crd.yaml"),
        sweep("operator", "--scenario empty.yaml"),
        sweep("operator", "--scenario delete:none"),
        sweep("deployment/other", f"{CREATE} --setup bare.yaml"),
        sweep("deployment/shop", f"{CREATE} --setup bare.yaml"),
    ]
    assert all(each.endswith("\nexit 2\n") for each in outputs)
    assert "".join(each.removesuffix("exit 2\n") for each in outputs) == (
        "2> balsa: --only melt: a fault is KIND or KIND@WRITE, and the kinds are kill, lose, 409, "
        "429, 500, hold, 410, stale\n"
        "2> balsa: --ignore /: write KIND[/NAME][:PATH], such as 'Shop/*:status.attempts'\n"
        "2> balsa: a command is empty\n"
        "2> balsa: nothing can be written to a/b\n"
        "2> balsa test-operator: error: argument --budget: must be longer than 0s\n"
        "2> balsa: the scenario has nothing but definitions of custom resources\n"
        "2> balsa: empty.yaml has no objects to apply\n"
        "2> balsa: cannot read none: No such file or directory\n"
        "2> balsa: the manifests of --setup must have one Deployment named 'other'\n"
        "2> balsa: Deployment shop of bare.yaml has no spec.template.spec.containers\n"
    )
