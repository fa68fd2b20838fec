"""The rank test, and all that `--max-regression` must not pass."""

import json

import pytest

from cluster.bench import samples
from tests.cluster.bench.test_comparison import save

BASELINE, HALF = (1000, 1010, 990, 1005, 995), (500, 510, 495, 490, 502)
GATE = "bench --saved main branch --max-regression 10%"


@pytest.mark.parametrize(
    ("first", "second", "p_value"),
    [
        ([1, 2, 3], [4, 5, 6], None),
        ([1, 2, 3, 4], [5, 6, 7, 8], 2 / 70),
        ([1, 2, 3, 4, 6], [5, 7, 8, 9, 10], 4 / 252),
        ([1, 1, 1, 2], [1, 2, 2, 2], 34 / 70),
        ([1] * 30, [1] * 30, 1),
    ],
)
def test_the_p_value_is_exact(first, second, p_value):
    assert samples.mann_whitney(first, second) == samples.mann_whitney(second, first) == p_value


def test_the_approximation_for_large_samples_is_near_the_exact_value(monkeypatch):
    exact = samples.mann_whitney(range(12), range(3, 18))
    monkeypatch.setattr(samples, "_MAX_EXACT_PAIRS", 0)
    assert samples.mann_whitney(range(12), range(3, 18)) == pytest.approx(exact, abs=0.005)


@pytest.mark.parametrize(
    ("main", "branch"),
    [
        ((*BASELINE[:4], 505), HALF),
        ((*BASELINE[:4], 100), HALF),
        ((*BASELINE[:3], 100, 90), HALF),
        ((*BASELINE[:3], 100), HALF[:4]),
        (BASELINE, (*HALF[:4], 1200)),
    ],
)
def test_outliers_hide_no_regression(sim, main, branch):
    save(sim, "main", *main)
    save(sim, "branch", *branch)
    assert "Throughput has regressed" in sim.balsa(GATE)


def test_noise_passes(sim):
    save(sim, "main", 1000, 800, 1200, 900, 1100)
    save(sim, "branch", 850, 750, 1150, 700, 1050)
    output = sim.balsa(GATE)
    assert ("0.85 × (noise" in output, output.endswith("Compared.\n")) == (True, True)


@pytest.mark.parametrize(
    ("name", "change", "reason"),
    [
        ("branch", lambda run: run["results"][2].update(failed=9, errors={"timeout": 9}), "9 × timeout"),
        ("main", lambda run: run["results"][2].update(failed=9, errors={"timeout": 9}), "9 × timeout"),
        ("main", lambda run: run["results"][4]["step"].update(clients=1), "branch lacks"),
        ("main", lambda run: run["results"][4].update(settings={"stores": "5"}), "branch lacks"),
        ("main", lambda run: [each.update(per_s=0) for each in run["results"]], "has no throughput"),
        ("branch", lambda run: run.update(interrupted=True), "did not end as planned"),
    ],
)
def test_what_cannot_be_checked_does_not_pass(sim, name, change, reason):
    save(sim, "main", *BASELINE)
    save(sim, "branch", *BASELINE)
    change(run := json.loads((sim.directory / name).read_text()))
    (sim.directory / name).write_text(json.dumps(run))
    output = sim.balsa(GATE)
    assert (reason in output, output.endswith("exit 1\n")) == (True, True), output
