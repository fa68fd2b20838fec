"""kube-apiserver refuses each registered request with the status that the register gives."""

import pytest

from tests.control_plane.apiserver import refused
from tests.packaging import difference_table

STATUSES = {each.id: each.refusal for _, each in difference_table.registered()}
SINCE_MINOR = {"image-volume-without-reference": 37}


@pytest.mark.parametrize("id", refused.CASES)
def test_kubernetes_refuses_with_the_registered_status(sides, id):
    is_refused = int(sides.real.get("/version")["minor"]) >= SINCE_MINOR.get(id, 0)
    answer = refused.CASES[id](refused.Site(sides.real)).send(sides.real)
    assert answer.status == (STATUSES[id] if is_refused else 201), answer.raw
