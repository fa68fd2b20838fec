"""A write that is applied twice is a bug. A retry that changes nothing more is not."""

from itertools import count, islice

import pytest

from balsa_tools.chaos.client_test import retries, trace
from balsa_tools.chaos.results.verdicts import FAILED, HELD, UNPROVEN
from tests.tools.chaos.client_test.script import Script


def judged(script, habits, work, failure=None):
    window = script.window(work, failure)
    (lost,) = (write for write in trace.writes(window.requests) if not write.request.is_answered)
    return retries.judge(lost, window, habits)


@pytest.mark.parametrize(
    ("increments", "failure", "result"),
    [(3, None, FAILED), (3, "4 instead of 3", FAILED), (2, None, HELD), (2, "status 503", UNPROVEN)],
)
def test_a_counter_that_the_command_drives(increments, failure, result):
    script = Script()
    habits = script.habits(lambda: [script.increment("/n") for _ in range(3)])
    judgement = judged(
        script,
        habits,
        lambda: [script.increment("/n", is_lost=not n) for n in range(1 + increments)],
        failure,
    )
    assert judgement.result == result
    if result == FAILED:
        assert "(9 → 10 → 11)" in judgement.text
        assert [request.method for request in judgement.requests] == ["Txn", "Range", "Txn"]


@pytest.mark.parametrize(
    ("pauses_s", "next_after_s", "result"),
    [([0.2] * 4, 0.02, FAILED), ([0.2] * 4, 0.2, HELD), ([0.01, 0.2, 0.05, 0.3], 0.02, UNPROVEN)],
    ids=["early", "on time", "no rhythm"],
)
def test_a_counter_that_the_program_drives(pauses_s, next_after_s, result):
    def tick(pause_s, is_lost=False):
        script.increment("/n", is_lost)
        script.now_s += pause_s

    def ticks():
        return [tick(pause_s) for pause_s in pauses_s]

    script = Script()
    habits = script.habits(ticks, idle=ticks)
    assert judged(script, habits, lambda: [tick(next_after_s, is_lost=True), tick(0)]).result == result


@pytest.mark.parametrize(("pauses_s", "result"), [([1, 0.01, 1], FAILED), ([1, 1, 1], HELD)])
def test_a_retry_that_comes_when_the_timer_is_due(pauses_s, result):
    def ticks(pauses_s=(1, 1, 1), is_first_lost=False):
        for index, pause_s in enumerate(pauses_s):
            script.increment("/n", is_lost=is_first_lost and not index)
            script.now_s += pause_s

    script = Script()
    habits = script.habits(ticks, idle=ticks)
    assert judged(script, habits, lambda: ticks(pauses_s, is_first_lost=True)).result == result


def test_the_first_increment_of_a_counter_is_a_step_like_the_others():
    script = Script()
    habits = script.habits(lambda: script.increment("/n"))
    script.change("/n", None)
    judgement = judged(script, habits, lambda: [script.increment("/n", is_lost=True), script.increment("/n")])
    assert judgement.result == FAILED


@pytest.mark.parametrize(("idle_writes", "is_unmeasured"), [(0, False), (1, True), (5, False)])
def test_a_slow_timer_is_observed_for_longer(idle_writes, is_unmeasured):
    script = Script()
    habits = script.habits(
        lambda: script.increment("/n"), idle=lambda: [script.increment("/n") for _ in range(idle_writes)]
    )
    assert habits.has_unmeasured_timer() == is_unmeasured


@pytest.mark.parametrize(
    ("locks", "lease", "has_ended"), [(2, 7, True), (2, 0, False), (1, 7, False), (9, 7, False)]
)
def test_locks_that_are_taken_only_in_the_first_run_are_no_habit(locks, lease, has_ended):
    """The first lock is taken before the observation."""
    script = Script()
    numbers = iter(range(locks))
    habits = script.habits(lambda: [script.put(f"/locks/{n}", "", lease=lease) for n in islice(numbers, 1)])
    assert habits.has_ended_handovers() == has_ended


@pytest.mark.parametrize("again", ["the same", "a later time"])
def test_a_blind_put_may_be_repeated(again):
    script = Script()
    times = count(1000)
    habits = script.habits(lambda: script.put("/beat", next(times)))

    def work():
        script.put("/beat", 5000, is_lost=True)
        script.put("/beat", 5000 if again == "the same" else 5001)

    assert judged(script, habits, work).result == HELD


def test_text_that_is_appended_twice():
    def append(is_lost=False):
        before = (script.history.value(b"/log", script.history.revision) or b"[]").decode()
        script.put("/log", before[:-1] + "entry,]", compare=["/log"], is_lost=is_lost)

    script = Script()
    habits = script.habits(append)
    assert judged(script, habits, lambda: [append(is_lost=True), append()]).result == FAILED


def test_a_sequence_may_skip_a_number():
    def create(is_lost=False):
        if is_lost:
            script.increment("/next", is_lost=True)
        script.increment("/next")
        script.put(f"/jobs/{int(script.history.value(b'/next', script.history.revision))}", "job")

    script = Script()
    habits = script.habits(create)
    assert judged(script, habits, lambda: create(is_lost=True)).result == HELD


def test_the_digits_of_a_random_name_are_no_number_of_a_sequence():
    script = Script()
    habits = script.habits(lambda: script.increment("/n"))

    def work():
        script.increment("/n", is_lost=True)
        script.increment("/n")
        script.put("/jobs/9c5e1f", "job")

    assert judged(script, habits, work).result == FAILED


@pytest.mark.parametrize(("failure", "result"), [(None, UNPROVEN), ("two jobs ran", FAILED)])
def test_an_item_that_is_stored_under_a_second_key(failure, result):
    script = Script()
    numbers = count()
    habits = script.habits(lambda: script.put(f"/jobs/{next(numbers)}", "job"))

    def work():
        script.put("/jobs/a1", "job", is_lost=True)
        script.put("/jobs/b2", "job")

    judgement = judged(script, habits, work, failure)
    assert judgement.result == result
    assert "/jobs/b2" in judgement.text


@pytest.mark.parametrize(
    ("names", "family", "prefix"),
    [
        (["/jobs/17", "/jobs/18"], "/jobs/*", "/jobs/"),
        (["/v1/job-17", "/v1/job-3f"], "/v1/job-*", "/v1/job-"),
        (["/app2/jobs/1", "/app2/jobs/2"], "/*/jobs/*", "/app2/jobs/"),
        (["/users/7/name", "/users/81/name"], "/users/*/name", "/users/"),
        (["order:1", "order:2"], "order:*", "order:"),
    ],
)
def test_keys_that_differ_in_an_identifier_form_a_family(names, family, prefix):
    script = Script()
    remaining = iter(["/first", *names])
    habits = script.habits(lambda: script.put(next(remaining), "x"))
    assert set(habits.families) == {family.encode()}
    assert habits.prefix(family.encode()) == prefix.encode()
