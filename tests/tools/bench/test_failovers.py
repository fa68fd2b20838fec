"""Outages as a result: in the table, the CSV, saved files and the report."""

import csv
import re
import shutil
from pathlib import Path

import pytest

from balsa_tools.bench import comparison, comparison_views
from balsa_tools.bench.tally import Tally
from tests.tools.bench.test_results import KILL, outcome_of


def test_the_outages_in_a_file_of_0_5_0_are_shown_and_drawn(sim):
    shutil.copy(Path(__file__).with_name("saved-0.5.0.json"), sim.directory / "old")
    assert re.search(r"OUTAGE P50 +MAX  ERRORS\n.* 121 ms", sim.balsa("bench --saved old --csv c --report r"))
    (row,) = csv.DictReader((sim.directory / "c").read_text().splitlines())
    assert (row["outage_max_s"], row["outage_p90_s"], len(row["outages_s"].split())) == ("0.121", "", 2)
    assert list(row)[12:14] == ["limited_by", "stores"]
    assert '(2 outages): 121 ms"' in (sim.directory / "r").read_text()


@pytest.mark.parametrize(
    ("count", "columns"),
    [(1, "MAX"), (9, "P50 MAX"), (10, "P50 P90 MAX"), (99, "P50 P90 MAX"), (100, "P50 P90 OUTAGE P99 MAX")],
)
def test_only_percentiles_that_the_outages_support_are_shown(count, columns):
    outcome = outcome_of("...xx....", KILL)
    outcome.results *= count
    header = comparison_views.table(comparison.rows({"run": outcome}))[1]
    assert " ".join(header.split()).endswith(f"P50 IN FAULT OUTAGE {columns} ERRORS")


@pytest.mark.parametrize(("seconds", "is_said"), [("...xxxx", True), ("...xxx.", False)])
def test_an_outage_that_has_not_ended_is_a_lower_bound(seconds, is_said):
    table = comparison_views.table(comparison.rows({"run": outcome_of(seconds, KILL)}))
    assert ("ended during 1 outage" in table[-1]) == is_said


@pytest.mark.parametrize(
    ("successes", "outage_s"),
    [
        pytest.param([(1, 1.01), (2, 2.01), (3, 3.01)], 0.01, id="all are answered"),
        pytest.param([(0.999, 0.9995), (1.999, 2.01), (3, 3.01)], 0.01, id="the timer is early"),
        pytest.param([(1, 1.01), (2, 2.3), (3, 3.01)], 0.3, id="one waits"),
        pytest.param([(1, 1.01), (3, 3.01)], 1.01, id="one fails"),
        pytest.param([(1, 1.01)], 2, id="no more are answered"),
    ],
)
def test_idle_time_is_no_outage(successes, outage_s):
    tally = Tally(0, 4, rate=1)
    for each in successes:
        tally.succeed(*each)
    from_s, to_s = tally.longest_pause(0, 4)
    assert to_s - from_s == pytest.approx(outage_s)


def test_a_harmless_fault_at_a_low_rate_shows_only_the_latency(sim, own):
    output = sim.balsa("bench store-put --rate 1 --seconds 12 --warm-up 0.3 --fault 'clock store'")
    assert "longest pause 70.0 ms" in output


def test_a_standing_delay_does_not_hold_up_the_recovery(sim, own):
    sim.ask("inject", fault={"kind": "slow-disk", "delay_s": 0.01}, processes=["store-1"], for_s=3600)
    output = sim.balsa("bench store-put --clients 2 --seconds 3 --fault 'pause store'")
    assert ("had the fault slow-disk" in output, "The cluster recovered" in output) == (True, True)
