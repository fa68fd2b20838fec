"""kube-apiserver refuses each unusual request with the status and the words that Balsa's tests expect."""

import pytest

from tests.control_plane.apiserver import refused

SINCE_MINOR = {"image-volume-without-reference": 37}


@pytest.mark.parametrize("name", refused.CASES)
def test_kubernetes_refuses_the_request(sides, name):
    prepare, status, words = refused.CASES[name]
    answer = prepare(refused.Site(sides.real)).send(sides.real)
    if int(sides.real.get("/version")["minor"]) < SINCE_MINOR.get(name, 0):
        assert answer.status == 201, answer.raw
    else:
        assert answer.status == status, answer.raw
        assert words in answer.body["message"]
