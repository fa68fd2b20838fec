"""A test suite that uses Balsa's fixtures cannot reach the user's own cluster before they have started."""

import os
import subprocess
import sys

import pytest

pytestmark = pytest.mark.slow

AT_IMPORT = """
import os
print("at import:", os.environ["KUBECONFIG"], os.environ["ETCDCTL_ENDPOINTS"])

def test_other():
    print("in a test:", os.environ["KUBECONFIG"])
"""


def output_of(directory, files, *words):
    for name, text in files.items():
        (directory / name).write_text(text)
    variables = os.environ | {"KUBECONFIG": "mine", "ETCDCTL_ENDPOINTS": "my-store"}
    command = [sys.executable, "-m", "pytest", "-s", "-p", "no:cacheprovider", *words]
    return subprocess.run(command, cwd=directory, env=variables, capture_output=True, text=True).stdout


def test_a_suite_without_the_fixtures_keeps_its_environment(tmp_path):
    assert "at import: mine my-store" in output_of(tmp_path, {"test_a.py": AT_IMPORT})


@pytest.mark.parametrize("name", ["conftest.py", "test_a.py"])
@pytest.mark.parametrize(
    "use", ["def test_it(\n    balsa_namespace,\n): ...", "def test_it(balsa_store): ..."]
)
def test_code_at_import_is_led_nowhere_if_any_file_asks_for_a_fixture(tmp_path, name, use):
    output = output_of(tmp_path, {name: AT_IMPORT, "test_b.py": use}, "--collect-only")
    assert "at import: /dev/null/connect-only-after-the-fixture-balsa_cluster-has-started unix:" in output


def test_the_environment_returns_if_no_selected_test_needs_the_cluster(tmp_path):
    files = {"test_a.py": AT_IMPORT, "test_b.py": "def test_it(balsa_cluster): ..."}
    assert "in a test: mine" in output_of(tmp_path, files, "-k", "other")
