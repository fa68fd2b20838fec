"""The parts of `make mutants` that decide which tests a mutant gets."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.mutation import probes, selection
from tests.mutation.probes import Mutant, Probe
from tests.mutation.runner import Survey

PATH = Path("shop/prices.py")
SOURCE = '''"""Prices."""
from __future__ import annotations
LIMIT = 10
def net(price):
    """Take off the rebate."""
    if price > LIMIT:
        return price - 1
    return price
def free():
    return 0
'''


@pytest.mark.parametrize(
    ("line", "call", "expected"),
    [
        (7, "net(11)", {Probe.STATEMENT, Probe.MODULE}),
        (7, "net(10)", {Probe.MODULE}),
        (7, "net.__doc__.upper()", set()),
        (3, "net(1)", {Probe.USE, Probe.MODULE}),
        (3, "free()", {Probe.MODULE}),
    ],
)
def test_a_call_sets_the_probes_that_it_reaches(tmp_path: Path, line: int, call: str, expected: set) -> None:
    (hits := tmp_path / "hits").write_bytes(bytes(len(Probe)))
    module: dict = {}
    exec(probes.with_probes({PATH: SOURCE}, [Mutant(PATH, line, 0, "", "")], str(hits))[PATH], module)
    with module["__probes__"] as shared:
        assert shared[Probe.STATEMENT] == (line == 3), "only a statement outside functions runs on import"
        shared[Probe.STATEMENT] = 0
        eval(call, module)
    assert {each for each in Probe if hits.read_bytes()[each]} == expected


NEAR, SLOW, FAR = "tests/shop/test_prices.py::a", "tests/shop/test_prices.py::b", "tests/bank/test_x.py::c"
SMOKE = "tests/smoke/test_cluster.py::d"
SECONDS = {NEAR: 0.1, SLOW: 4.0, FAR: 0.1, SMOKE: 20.0}


@pytest.mark.parametrize(
    ("reaching", "budget_s", "rounds"),
    [
        pytest.param([], 5, [], id="unreached"),
        pytest.param(["tests/shop/test_prices.py::failing"], 5, [], id="by a test that fails anyway"),
        pytest.param([SMOKE, FAR, SLOW, NEAR], 5, [[NEAR, SLOW], [FAR], [SMOKE]], id="the nearest first"),
        pytest.param(
            [SMOKE, FAR, SLOW, NEAR], 1, [[NEAR], [FAR], [SMOKE]], id="the budget spares the cluster"
        ),
        pytest.param([SLOW], 1, [[SLOW]], id="one test in any case"),
        pytest.param(["tests/bank/test_x.py"], 5, [[NEAR, SLOW], [FAR]], id="on import"),
    ],
)
def test_the_rounds_of_a_mutant(reaching: list[str], budget_s: float, rounds: list[list[str]]) -> None:
    survey = Survey(SECONDS, {Probe.STATEMENT.of(1): reaching})
    assert [list(each) for each in selection.choose(survey, 1, PATH, budget_s).rounds] == rounds


@pytest.mark.parametrize(("line", "expected"), [(3, ["reads"]), (6, [])], ids=["a constant", "in a function"])
def test_the_files_that_name_a_mutant(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, line: int, expected: list
) -> None:
    monkeypatch.chdir(tmp_path)
    PATH.parent.mkdir()
    PATH.write_text(SOURCE)
    texts = {
        Path("reads"): "from shop import prices\nassert prices.LIMIT == prices.net(10)",
        Path("has a longer name"): "from shop.prices import LIMITS",
        Path("has another module"): "from shop.stock import LIMIT",
    }
    assert probes.naming(Mutant(PATH, line, 0, "", ""), texts) == expected


def test_a_quick_file_that_names_a_constant_runs_first() -> None:
    survey = Survey(SECONDS, {Probe.USE.of(1): [NEAR]})
    choice = selection.choose(survey, 1, PATH, 1, ["tests/bank/test_x.py", "tests/shop/test_prices.py"])
    assert [list(each) for each in choice.rounds] == [[FAR], [NEAR]]
