"""After each step of a generated scenario, both control planes come to rest with the same objects."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from tests.control_plane.apiserver.harness import Harness
from tests.peers.api.sides import FLAGS, Kubernetes, Sides, client_of, controller_manager, scheduler
from tests.peers.controllers.drawing import WORKLOADS, draw
from tests.peers.controllers.mirror import mirrored
from tests.peers.controllers.playing import Difference, Players
from tests.peers.seeds import seeds
from tests.waiting import until

pytestmark = pytest.mark.timeout(1800)  # replays and shrinking take many times as long as a scenario

SEEDS = seeds(range(3 * len(WORKLOADS)))
WORKERS = 6
SHRINKS = os.environ.get("BALSA_SHRINK") != "0"
_SCALE = {"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"}
_HERDS = {
    "metadata": {"name": "herds.example.com"},
    "spec": {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"plural": "herds", "kind": "Herd"},
        "versions": [
            {
                "name": "v1",
                "served": True,
                "storage": True,
                "schema": {
                    "openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
                },
                "subresources": {"scale": _SCALE},
            }
        ],
    },
}


@pytest.fixture(scope="module")
def players(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Players]:
    for program in ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler"):
        if not shutil.which(program):
            pytest.skip(f"{program} is not installed")
    with ExitStack() as stack:
        real = stack.enter_context(Kubernetes(tmp_path_factory.mktemp("kubernetes"), *FLAGS, store="etcd"))
        ours = stack.enter_context(Harness(tmp_path_factory.mktemp("balsa"), *FLAGS, store="balsa"))
        yield Players(Sides(real, ours), (_start(stack, real), _start(stack, ours)))


def _start(stack: ExitStack, side: Harness):
    client = stack.enter_context(client_of(side))
    client.of("apiextensions.k8s.io/v1", "customresourcedefinitions", "CustomResourceDefinition").create(
        _HERDS
    )
    until(lambda: side.request("GET", "/apis/example.com/v1/herds").status == 200, "herds are served")
    stack.enter_context(controller_manager(side))
    stack.enter_context(scheduler(side))
    return stack.enter_context(mirrored(client))


@pytest.fixture(scope="module")
def outcomes(players: Players) -> Iterator[dict[int, Future[tuple[Difference | None, int]]]]:
    def evaluate(seed: int) -> tuple[Difference | None, int]:
        found, alike = players.evaluate(draw(seed))
        return (players.shrink(found) if found and SHRINKS else found), alike

    pool = ThreadPoolExecutor(WORKERS)
    yield {seed: pool.submit(evaluate, seed) for seed in SEEDS}
    pool.shutdown(cancel_futures=True)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_generated_scenario(outcomes, seed: int, record_property) -> None:
    found, alike = outcomes[seed].result()
    record_property("steps that ended alike", alike)
    print(f"seed {seed}: {alike} of {len(draw(seed))} steps ended alike")
    if found is not None:
        replay = f'BALSA_SEEDS={seed}:{seed + 1} make test-peers ARGS="-k test_a_generated_scenario"'
        pytest.fail("\n".join([*map(str, found.steps), *found.lines, replay]), pytrace=False)
