"""The register of differences, and the strict setting, which refuses what Kubernetes refuses."""

import re
from pathlib import Path

import pytest

from tests.control_plane.apiserver import refused
from tests.control_plane.apiserver.local import Local
from tests.packaging import difference_table

pytestmark = pytest.mark.costly

ROOT = Path(__file__).parents[3]
BY_ID = {each.id: each for _, each in difference_table.registered()}
# It needs a webhook that is invoked twice. admission/test_pods.py calls its plugin.
WITHOUT_CASE = {"overhead-differs-from-class"}


def test_each_difference_is_registered_once_and_used():
    sources = (path for package in ("control_plane", "node") for path in (ROOT / package).rglob("*.py"))
    words = {
        word
        for path in sources
        if path.parent.name != "register"
        for word in re.findall(r"\b[A-Z_]{5,}\b", path.read_text())
    }
    assert len(BY_ID) == len(difference_table.registered())
    assert {name for name, _ in difference_table.registered()} - words == set()


def test_each_refusal_has_a_case():
    assert {each.id for each in BY_ID.values() if each.refusal} - WITHOUT_CASE == refused.CASES.keys()


def test_the_manual_shows_the_register():
    assert difference_table.PAGE.read_text() == difference_table.page(), (
        "run python -m tests.packaging.difference_table"
    )


@pytest.fixture(scope="module")
def api(request, tmp_path_factory):
    with Local(tmp_path_factory.mktemp("strict"), f"--strict={request.param}") as local:
        yield local


@pytest.mark.parametrize("id", refused.CASES)
@pytest.mark.parametrize("api", ["off"], indirect=True)
def test_the_request_is_accepted_with_a_warning(api, id):
    answer = refused.CASES[id](refused.Site(api)).send(api)
    assert answer.status < 300, answer.raw
    words = max(re.split(r'\{+\w*\}+|"', BY_ID[id].text), key=len)
    assert words in "\n".join(answer.warnings)


@pytest.mark.parametrize("id", refused.CASES)
@pytest.mark.parametrize("api", ["on"], indirect=True)
def test_the_request_is_refused_and_changes_nothing(api, id):
    request = refused.CASES[id](refused.Site(api))
    target = re.sub(r"/watch(?=/)|/(?=/)|(/status.*|/scale|/log)?(\?.*)?$", "", request.path)

    def stored():
        answer = api.request("GET", target)
        body = answer.body if "json" in answer.headers["content-type"] else {}
        return answer.status, body.get("items", body)

    before, answer = stored(), request.send(api)
    assert answer.status == BY_ID[id].refusal, answer.raw
    assert answer.body["message"].endswith(f"strict setting: {id})")
    assert stored() == before


@pytest.mark.parametrize("api", ["on"], indirect=True)
def test_a_difference_without_a_refusal_is_still_only_a_warning(api):
    annotations = {"service.alpha.kubernetes.io/tolerate-unready-endpoints": "true"}
    service = {"metadata": {"name": "a", "annotations": annotations}, "spec": {"ports": [{"port": 1}]}}
    answer = api.request("POST", f"{refused.Site(api).core}/services", service)
    assert answer.status == 201
    assert "Kubernetes ignores the annotation" in answer.warnings[0]
