from __future__ import annotations

import pytest

from control_plane.api.kubelet_port import HOST_PORT_ANNOTATION
from control_plane.apiserver.kubelet import KubeletClient


@pytest.mark.parametrize(
    ("address", "announced", "annotation", "wanted"),
    [
        ("127.0.0.1", 10250, "20001", 20001),
        ("127.0.0.1", 20002, "20001", 20002),
        ("172.30.0.11", 10250, "20001", 10250),
        *(("127.0.0.1", 10250, each, 10250) for each in ("", "0", "70000", "1@example.com", "9" * 5000)),
    ],
    ids=lambda value: str(value)[:12],
)
def test_the_annotation_stands_for_the_usual_port_on_the_host_only(
    address: str, announced: int, annotation: str, wanted: int
) -> None:
    node = {
        "metadata": {"annotations": {HOST_PORT_ANNOTATION: annotation}},
        "status": {
            "addresses": [{"type": "ExternalIP", "address": address}],
            "daemonEndpoints": {"kubeletEndpoint": {"Port": announced}},
        },
    }
    assert KubeletClient(None).base_url(node) == f"https://{address}:{wanted}"
