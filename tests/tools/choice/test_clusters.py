"""A cluster that only `balsa env` has selected is not destroyed from another cluster's directory."""

import os
import shlex
from pathlib import Path
from unittest import mock

import pytest

from balsa_launcher.home import Home
from balsa_tools.commands import selection


@pytest.fixture
def shop(sim, monkeypatch):
    """Make the stopped cluster `shop`, and select it as `eval "$(balsa env --name shop)"` does."""
    monkeypatch.setattr(selection, "typed_name", "")
    with mock.patch.dict(os.environ):
        sim.session("up --name shop --store-only", "down --name shop")
        exports = sim.balsa("env --name shop")
        del os.environ["BALSA_HOME"]
        selection.typed_name = ""
        os.environ |= dict(word.split("=", 1) for word in shlex.split(exports) if word.startswith("BALSA_"))
        yield Home.named("shop")


@pytest.mark.parametrize("owner", [".balsa/cluster.json", "balsa.yaml"])
@pytest.mark.parametrize("line", ["down --delete", "up --cluster-reset", "up --from a", "restore", "leave"])
def test_the_command_refuses_and_names_both_clusters(sim, shop, line, owner):
    Path(owner).parent.mkdir(exist_ok=True)
    Path(owner).touch()
    output = sim.balsa(line)
    assert "has selected the cluster shop in this shell, but this directory belongs to TMP/.balsa" in output
    assert output.endswith("exit 1\n")
    assert shop.spec.exists()


@pytest.mark.parametrize("naming", ["flag", "BALSA_HOME", "BALSA_NAME", "no other cluster"])
def test_a_cluster_that_the_user_names_is_deleted(sim, shop, naming):
    if naming != "no other cluster":
        Path("balsa.yaml").touch()
    if naming == "BALSA_HOME":
        os.environ["BALSA_HOME"] = str(shop.root)
    if naming == "BALSA_NAME":
        del os.environ["BALSA_SELECTED_BY_ENV"]
    assert "deleted the cluster" in sim.balsa(f"down --delete {'--name shop' if naming == 'flag' else ''}")
    assert not shop.spec.exists()
