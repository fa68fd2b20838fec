"""What a job needs next: which pods to make and delete, how long to wait, whether it is over."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from control_plane.api import meta
from control_plane.api.meta import Object
from control_plane.controllers import pods
from control_plane.controllers.job import backoff, failure_policy, indexes, per_index, success_policy
from control_plane.controllers.job.counting import (
    Counted,
    completions,
    has_failed,
    is_indexed,
    replaces_only_failed,
    total,
)
from control_plane.controllers.job.per_index import index_of
from control_plane.controllers.job.status import condition

TOO_LATE = "DeadlineExceeded"


@dataclass(slots=True)
class Plan:
    create: list[int | None] = field(default_factory=list)  # completion indexes; None for a job without
    delete: list[Object] = field(default_factory=list)
    wait_s: float | None = None
    over: Object | None = None  # the condition that ends the job


def is_over(job: Object) -> bool:
    return meta.condition_is_true(job, "Complete") or meta.condition_is_true(job, "Failed")


def plan(
    job: Object, owned: Sequence[Object], counted: Counted, now: float, streak: backoff.Streak | None = None
) -> Plan:
    """Decide the next step. Without `streak`, the backoff is what the pods show."""
    active = [pod for pod in owned if pods.is_active(pod)]
    failure = _failure(job, owned, active, counted)
    if failure is not None:
        return Plan(delete=active, over=condition("Failed", *failure, now))
    success = _success(job, active, counted)
    if success is not None:
        return Plan(delete=active, over=condition("Complete", *success, now))
    left_s = deadline_in_s(job, now)
    if left_s is not None and left_s <= 0:
        text = "Job was active longer than specified deadline"
        return Plan(delete=active, over=condition("Failed", TOO_LATE, text, now))
    if job["spec"].get("suspend"):
        return Plan(delete=active)
    planned = _keep_going(job, owned, active, counted, now, streak or backoff.Streak(job, owned))
    planned.wait_s = min((each for each in (planned.wait_s, left_s) if each is not None), default=None)
    return planned


# ---- ends


def _failure(
    job: Object, owned: Sequence[Object], active: Sequence[Object], counted: Counted
) -> tuple[str, str] | None:
    """(reason, message)."""
    if why := failure_policy.fatal(job, owned):
        return "PodFailurePolicy", why
    limit = int(job["spec"].get("backoffLimit", 6))
    failed = total(counted, "failed")
    restarts = sum(_restarts(pod) for pod in owned) if _restarts_in_place(job) else 0
    if failed > limit or restarts >= max(limit, 1):
        return "BackoffLimitExceeded", "Job has reached the specified backoff limit"
    most = job["spec"].get("maxFailedIndexes")
    if most is not None and len(counted.failed_indexes) > int(most):
        text = "Job has exceeded the specified maximal number of failed indexes"
        return "MaxFailedIndexesExceeded", text
    if _all_indexes_ended(job, counted):
        return "FailedIndexes", "Job has failed indexes"
    return None


def _restarts_in_place(job: Object) -> bool:
    return bool(meta.nested(job, "spec", "template", "spec", "restartPolicy") == "OnFailure")


def _restarts(pod: Object) -> int:
    """Count the restarts of a pod's containers; 0 once it has ended, since then it counts as a pod."""
    if pods.is_finished(pod):
        return 0
    lists = ("initContainerStatuses", "containerStatuses")
    statuses = [each for name in lists for each in meta.nested(pod, "status", name, default=())]
    return sum(int(each.get("restartCount") or 0) for each in statuses)


def _success(job: Object, active: Sequence[Object], counted: Counted) -> tuple[str, str] | None:
    wanted, succeeded = completions(job), total(counted, "succeeded")
    if is_indexed(job) and (why := success_policy.met(job, counted.completed, wanted or 0)):
        return "SuccessPolicy", why
    reached = succeeded > 0 and not active if wanted is None else succeeded >= wanted
    return ("CompletionsReached", "Reached expected number of succeeded pods") if reached else None


def _all_indexes_ended(job: Object, counted: Counted) -> bool:
    ended = len(counted.completed) + len(counted.failed_indexes)
    return bool(counted.failed_indexes) and ended >= (completions(job) or 0)


def deadline_in_s(job: Object, now: float) -> float | None:
    """Return the seconds that the job has left. One without a start time starts now."""
    limit = job["spec"].get("activeDeadlineSeconds")
    if limit is None or job["spec"].get("suspend"):
        return None
    return (meta.parse_time(meta.nested(job, "status", "startTime")) or now) + float(limit) - now


# ---- going on


def _keep_going(
    job: Object,
    owned: Sequence[Object],
    active: Sequence[Object],
    counted: Counted,
    now: float,
    streak: backoff.Streak,
) -> Plan:
    parallelism = int(job["spec"].get("parallelism", 1))
    wanted, succeeded = completions(job), total(counted, "succeeded")
    if wanted is None:
        target = len(active) if succeeded else parallelism
    else:
        target = min(parallelism, wanted - succeeded - len(counted.failed_indexes))
    surplus = _surplus(job, active, counted, target)
    if surplus:
        return Plan(delete=surplus)
    missing = target - len(active)
    if replaces_only_failed(job):
        missing -= sum(pods.is_terminating(pod) for pod in owned)
    if missing <= 0:
        return Plan()
    if per_index.limit(job) is None and (wait_s := streak.wait_s(now)) > 0:
        return Plan(wait_s=wait_s)
    return _make_indexes(job, owned, counted, missing, now) if is_indexed(job) else Plan([None] * missing)


def _surplus(job: Object, active: Sequence[Object], counted: Counted, target: int) -> list[Object]:
    ended = counted.completed | counted.failed_indexes
    useless = _useless(job, active, ended) if is_indexed(job) else []
    if useless or len(active) <= target:
        return useless
    return pods.by_progress(active)[: len(active) - target]


def _useless(job: Object, active: Sequence[Object], ended: set[int]) -> list[Object]:
    """Return the pods whose index is not one of the job's, is done, or has a pod that has come further."""
    by_index: dict[int | None, list[Object]] = {}
    for pod in active:
        index = per_index.valid_index(job, pod)
        by_index.setdefault(None if index in ended else index, []).append(pod)
    found = by_index.pop(None, [])
    return found + [pod for same in by_index.values() if len(same) > 1 for pod in pods.by_progress(same)[:-1]]


def _make_indexes(job: Object, owned: Sequence[Object], counted: Counted, missing: int, now: float) -> Plan:
    busy = {index for pod in owned if (index := index_of(pod)) is not None and _occupies(job, pod)}
    waits = {} if per_index.limit(job) is None else _index_waits(job, owned, now)
    taken = busy | counted.completed | counted.failed_indexes | set(waits)
    free = indexes.first_free(taken, completions(job) or 0, missing)
    return Plan(list(free), wait_s=min(waits.values(), default=None))


def _occupies(job: Object, pod: Object) -> bool:
    """The index has this pod, or must wait until it is gone."""
    return pods.is_active(pod) or (replaces_only_failed(job) and not pods.is_finished(pod))


def _index_waits(job: Object, owned: Sequence[Object], now: float) -> dict[int, float]:
    """Seconds until each index that has failed lately may be tried again."""
    waits = {}
    for index, pod in per_index.last_by_index(owned).items():
        if not has_failed(job, pod):
            continue
        wait_s = backoff.wait_s(per_index.failures(pod) + 1, backoff.ended_at(pod), now)
        if wait_s > 0:
            waits[index] = wait_s
    return waits
