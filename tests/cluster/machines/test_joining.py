"""What a joining machine checks and stores. tests/e2e/test_machines.py joins."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from cluster.errors import ClusterError
from cluster.home import Home
from cluster.lifecycle import flag_check
from cluster.machines import autostart, discovery
from cluster.state import joined


@pytest.mark.parametrize(
    ("theirs", "complaint"),
    [
        ("v1.39.0+balsa", "never newer"),
        ("v1.44.0+balsa", "up to 3 releases older"),
        ("v1.40.2", "is Kubernetes"),
    ],
)
def test_a_wrong_version_is_named(theirs: str, complaint: str) -> None:
    discovery.check_version("v1.43.0+balsa", "v1.40.0+balsa")
    with pytest.raises(ClusterError, match=complaint):
        discovery.check_version(theirs, "v1.40.0+balsa")


@pytest.mark.parametrize("data", [{}, {"kubeconfig": "{"}, {"kubeconfig": "clusters: []"}, {"kubeconfig": 5}])
def test_an_answer_without_a_ca_is_refused(data: dict) -> None:
    with pytest.raises(ClusterError, match="names no CA"):
        discovery.authority(data, "abcdef.0123456789abcdef", "sha256:")


def test_format_1_opens_and_a_newer_one_is_named(tmp_path: Path) -> None:
    home = Home(tmp_path)
    shutil.copy(Path(__file__).with_name("machine-format-1.json"), home.membership)
    agent, node = processes = joined.processes(home, joined.load(home), 1)
    flag_check.check(processes, [agent.component, node.component])
    assert {"--node-ip=172.30.0.110", "--mtu=1450", "--max-pods=20"} <= set(node.argv)
    home.membership.write_text('{"format": 2}')
    with pytest.raises(ClusterError, match="it has format 2"):
        joined.load(home)


def test_a_path_stays_text_in_the_systemd_unit() -> None:
    lines = autostart.unit(Home(Path('/a "b"/100%\nExecStart=evil')), {"SECRET": "1"}).splitlines()
    assert 'Environment="BALSA_HOME=/a \\"b\\"/100%%\\nExecStart=evil"' in lines
    assert sum(each.startswith("ExecStart") for each in lines) == 1
