"""What the tests ask of one seed."""

from __future__ import annotations

from tests.sim.store.simulation import MIN_FAULTS, MIN_OPERATIONS, run_seed


def assert_holds(seed: int) -> None:
    """Run the seed; a failure names the command that replays it."""
    report = run_seed(seed)
    replay = f"replay: python -m tests.sim.store --seed {seed} --trace"
    assert not report.violation, f"seed {seed}: {report.violation}\n{replay}"
    assert report.operations >= MIN_OPERATIONS, f"seed {seed}: {report.operations} operations\n{replay}"
    assert report.faults >= MIN_FAULTS, f"seed {seed}: {report.faults} faults\n{replay}"
