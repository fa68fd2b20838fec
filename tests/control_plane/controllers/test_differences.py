"""The warnings about what Balsa still does although Kubernetes does not."""

import pytest

from control_plane.api import differences
from control_plane.client import gvr
from control_plane.controllers.taint_eviction import TaintEvictionController
from tests.control_plane.controllers.stepping import Stepper, at, object_named


@pytest.mark.parametrize(("spec", "count"), [({}, 1), ({"publishNotReadyAddresses": True}, 0)])
def test_the_removed_annotation_gets_a_warning_if_it_makes_a_difference(spec, count):
    service = {"metadata": {"annotations": {differences.TOLERATE_UNREADY: "true"}}, "spec": spec}
    assert len(list(differences.in_service(service))) == count


@pytest.mark.parametrize(("limit", "warns"), [({"tolerationSeconds": 600}, True), ({}, False)])
async def test_an_eviction_that_moves_gets_a_warning_and_one_that_is_cancelled_does_not(limit, warns):
    toleration = {"key": "a", "operator": "Exists", "effect": "NoExecute"}
    taint = {"key": "a", "effect": "NoExecute", "timeAdded": at(0)}
    spec = {"nodeName": "n", "tolerations": [toleration | {"tolerationSeconds": 60}]}
    async with Stepper(TaintEvictionController) as loop:
        loop.add(gvr.NODES, object_named("n", spec={"taints": [taint]}))
        loop.add(gvr.PODS, object_named("web", "default", spec=spec))
        await loop.step()
        loop.edit(gvr.PODS, spec={"tolerations": [toleration | limit]})
        await loop.woken()
        assert (differences.REASON in loop.event_reasons) is warns
