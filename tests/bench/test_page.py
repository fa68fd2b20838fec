"""The figures of docs/reference/performance.md: medians, tables, and what a resumed run still measures."""

import os
from contextlib import contextmanager
from functools import partial
from itertools import count
from types import SimpleNamespace
from unittest import mock

import pytest

with mock.patch.dict(os.environ):  # the package sets up its own process
    from bench.loads import medians, usage
    from bench.loads import rounds as driver
    from bench.page import markers, origins, run, summary, tables

STAMP = {
    "commit": "abc1234",
    "changes": "",
    "scale": 1,
    "kubernetes": "1.34.3",
    "etcd": "3.4.23",
    "cpus": 2,
    "cpu": "Some CPU",
    "kernel": "6.1",
    "python": "3.11.2",
    "python build": "the package of Some Linux",
}


def row(title: str, **figures: float) -> dict:
    common = {"cpu_s": 8, "memory_mib": 100, "write_worst_ms": 20, "stolen_share": 0.01}
    used = {"store-1": 3, "store-2": 5}
    return {"title": title, "figures": common | figures, "cpu_s": used, "memory_mib": used}


def rounds(name: str, figure: str, *pairs: tuple[float, float], **ours: float) -> list[dict]:
    return [
        {
            "balsa": {name: row(name, **{figure: one}, **ours)},
            "kubernetes": {name: row(name, **{figure: two})},
        }
        for one, two in pairs
    ]


def blocks(**groups: list[dict]) -> dict[str, str]:
    return tables.blocks({"stamp": STAMP, "rounds": groups, "drivers": {}})


def test_a_ratio_is_the_median_of_the_rounds_ratios_for_times_and_rates() -> None:
    phase = medians.of(rounds("a", "seconds", (10, 30), (50, 40), (20, 90)))["a"]
    assert (phase["speed"], phase["speed by round"], phase["ratios"]["seconds"]) == (3, [3, 0.8, 4.5], 0.333)
    assert medians.of(rounds("a", "per_s", (30, 10)))["a"]["speed"] == 3


def test_one_side_alone_has_no_ratio() -> None:
    found = medians.of([{"balsa": {"a": row("a", seconds=4)}}])
    assert list(medians.summary(found)) == [f"{'a':<24}balsa 4.0 s, 8.0 s of CPU, 100.0 MiB"]


def test_cpu_time_ends_with_the_phase_and_counts_a_process_that_starts_in_it() -> None:
    samples = [(0, {1: 5.0}), (2, {1: 7.0}), (4, {1: 9.0, 2: 1.0}), (6, {1: 20.0, 2: 20.0})]
    assert usage.between(samples, 1, 4) == {1: 3, 2: 1}


def test_a_lost_row_and_failed_requests_are_shown() -> None:
    found = blocks(others=rounds("secrets", "seconds", (20, 10), (20, 10), failed=2))
    assert found["others"].splitlines()[2:] == [
        "| secrets | 20.0 / 10.0 | **0.50** | 8.0 / 8.0 | 20.0 / 20.0 |",
        "",
        'Requests failed, in all rounds together: 4 on Balsa in "secrets".',
    ]


def test_a_fixed_wait_of_kubernetes_and_the_start_count_in_no_headline() -> None:
    loads = {"a": 0.5, "b": 3, "c": 9, "delete an empty namespace": 50, "delete those namespaces": 6}
    others = [round_ for name, s in loads.items() for round_ in rounds(name, "seconds", (1, s))]
    requests = rounds(medians.START_TITLE, "seconds", (1, 70))
    saved = {"stamp": STAMP, "rounds": {"others": others, "requests": requests}, "drivers": {}}
    page = markers.rewrite(EMPTY, tables.blocks_of(["pods", "others", "requests"], saved))
    assert "| delete an empty namespace | 1.0 / 50.0 |" in page
    assert "| 3.0 × | 0.50 to 9.0 × | 1 of 3 |" in summary.figures(page)


def test_a_load_that_etcd_throttles_counts_in_no_headline() -> None:
    assert not tables.counts_in_headline("watches that catch up on 20,000 events, 4 clients, per s")


def test_no_figure_of_an_earlier_run_stays_on_the_page() -> None:
    page = "Intro.\n\n<!-- bench:pods -->\n| old | 2.5 |\n<!-- /bench -->\n"
    found = blocks(others=rounds("jobs", "seconds", (1, 2)))
    rewritten = markers.rewrite(page, found)
    assert rewritten == f"Intro.\n\n<!-- bench:pods -->\n\n{tables.MISSING}\n\n<!-- /bench -->\n"
    assert markers.rewrite(rewritten, found) == rewritten


def measured(page: str, commit: str, **drivers: dict) -> str:
    saved = {"stamp": STAMP | {"commit": commit}, "rounds": {}, "drivers": drivers}
    return markers.rewrite(page, tables.blocks_of(list(drivers), saved, page))


BLOCKS = ("stamp", "losses", "store", "durability", "others", "requests")
EMPTY = "".join(f"<!-- bench:{name} --><!-- /bench -->\n" for name in BLOCKS)
STORE = {"puts, per s": {"balsa": 101, "etcd": 100, "ratio": 1.01, "by round": [1.08, 0.8, 0.86]}}
DURABILITY = {"rounds": rounds("create", "per_s", (30, 10)), "load averages": [0.2, 3]}


def test_a_run_of_some_parts_leaves_the_other_tables_with_their_commit() -> None:
    page = measured(measured(EMPTY, "old", store=STORE), "new", durability=DURABILITY)
    assert "| puts, per s | 101 | 100 | **0.86** |" in page
    assert page.count("Some CPU") == page.count("Python 3.11.2 (the package of Some Linux)") == 1
    assert origins.read(page) == {
        "Store": origins.of(STAMP | {"commit": "old"}),
        "Equal durability": origins.of(STAMP | {"commit": "new"}),
    }
    assert list(markers.rows(measured(page, "new", store=STORE), "stamp")) == ["Store, Equal durability"]


def test_the_readme_names_each_peer_and_counts_the_losses() -> None:
    text = summary.figures(measured(EMPTY, "new", store=STORE, durability=DURABILITY))
    assert "| Kubernetes 1.34.3 on three members of etcd 3.4.23 | 3.0 × | 3.00 to 3.0 × | 0 of 1 |" in text
    assert "| three members of etcd 3.7 | 0.9 × | 0.86 to 0.9 × | 1 of 1 |" in text


def test_the_page_lists_every_loss_and_the_largest_first() -> None:
    speeds = {"rounds to one": 999, "won": 1001, "half": 500}
    taken = [round_ for title, speed in speeds.items() for round_ in rounds(title, "per_s", (speed, 1000))]
    page = summary.with_losses(measured(EMPTY, "new", store=STORE, durability=DURABILITY | {"rounds": taken}))
    assert markers.text(page, "losses").splitlines()[4:-2] == [
        "| half | Kubernetes on three members of etcd | 0.50 |",
        "| puts | three members of etcd 3.7 | 0.86 |",
        "| rounds to one | Kubernetes on three members of etcd | 1.00 |",
    ]


def test_a_loss_that_a_later_run_wins_leaves_the_list() -> None:
    page = summary.with_losses(measured(EMPTY, "old", store=STORE))
    won = {"puts, per s": {"balsa": 200, "etcd": 100, "by round": [2]}}
    assert "is not slower" in markers.text(summary.with_losses(measured(page, "new", store=won)), "losses")


def test_the_published_losses_are_those_of_the_published_tables() -> None:
    page = (run.ROOT / "docs/reference/performance.md").read_text()
    assert "losses" in markers.names(page)
    assert summary.with_losses(page) == page


@pytest.mark.parametrize(("load_average", "is_busy"), [(0.2, False), (14, True)])
def test_both_pages_say_that_the_machine_was_busy(load_average: float, is_busy: bool) -> None:
    page = measured(EMPTY, "new", durability=DURABILITY | {"load averages": [load_average, 15]})
    assert ("busy" in page, "busy" in summary.figures(page)) == (is_busy, is_busy)


def test_the_figures_of_the_readme_are_those_of_the_page_and_no_others() -> None:
    section = (run.ROOT / "README.md").read_text().partition("## Figures")[2].partition("\n## ")[0]
    figures = summary.figures((run.ROOT / "docs/reference/performance.md").read_text())
    assert section.strip() == f"<!-- bench:figures -->\n\n{figures}\n\n<!-- /bench -->"


def test_a_handover_is_shown_beside_that_of_kubernetes() -> None:
    def side(seconds: float) -> dict:
        taken = {"n": 3, "p50": seconds, "max": seconds + 1}
        return {"scheduler": taken, "controller-manager": taken, "load average": {"p50": 1}}

    drivers = {"handover-large": {"pods": 6000, "Balsa": side(2), "Kubernetes": side(16)}}
    found = tables.blocks({"stamp": STAMP, "rounds": {}, "drivers": drivers})["handover"]
    assert "| scheduler, among 6,000 pods | 3 | 2.0 / 16.0 | 3.0 / 17.0 | 8.00 |" in found


def test_each_load_is_alone_on_a_new_cluster(monkeypatch) -> None:
    clusters = []

    @contextmanager
    def start(side, _nodes):
        clusters.append(cluster := SimpleNamespace(side=side, loads=[], start_s=1))
        yield cluster

    def measure(cluster, flags):
        cluster.loads += flags[-1].removeprefix("-loads=").split(",")
        return {name: row(name, per_s=1) for name in cluster.loads}

    monkeypatch.setattr(driver.program, "measure", measure)
    monkeypatch.setattr(driver.turns, "ticks", partial(next, ((0, number) for number in count())))
    found = driver.take({side: partial(start, side) for side in "AB"}, 1, "requests", [], ["x", "y"])
    assert [(cluster.side, *cluster.loads) for cluster in clusters] == [
        ("B", "x"),
        ("A", "x"),
        ("B", "y"),
        ("A", "y"),
    ]
    assert list(found["A"]) == list(found["B"]) == ["x", "y", "start"]


@pytest.mark.parametrize(
    ("page", "message"),
    [
        ("<!-- bench:pod --><!-- /bench -->", "there is no block pod;"),
        ("<!-- bench:pods -->\nProse.\n<!-- bench:others --><!-- /bench -->", "is not closed"),
    ],
)
def test_a_wrong_marker_is_refused(page: str, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        markers.rewrite(page, blocks())


def test_a_run_goes_on_where_it_stopped() -> None:
    parts = ["pods", "others", "start", "dns"]
    fresh = {"rounds": {}, "drivers": {}}
    begun = {"rounds": {"pods": [{}, {}]}, "drivers": {"start": {}}}
    assert run.steps(parts, fresh, 2) == ["pods", "others", "start", "pods", "others", "dns"]
    assert run.steps(parts, begun, 3) == ["others", "others", "pods", "others", "dns"]


def test_rounds_of_some_loads_do_not_count_for_the_others() -> None:
    taken = [{"balsa": {"gc/collect": {}, "secrets/list": {}}}, {"balsa": {"secrets/list": {}}}]
    saved = {"rounds": {"others": taken}, "drivers": {}}
    assert run.steps(["others"], saved, 2, {"others": ["secrets"]}) == []
    assert run.steps(["others"], saved, 2, {"others": ["gc", "secrets"]}) == ["others"]


def test_a_group_of_loads_that_was_not_selected_keeps_its_table():
    saved = {"stamp": STAMP, "rounds": {}, "drivers": {}}
    found = tables.blocks_of(["others"], saved)
    assert [name for name, text in found.items() if text] == ["others", "stamp"]
