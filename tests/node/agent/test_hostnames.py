"""What a pod is called, by `hostname`, `hostname -f` and /etc/hosts."""

import pytest

from balsa_node.agent import hostnames
from balsa_node.agent.errors import ConfigError

FULL = "zk-0.peers.shop.svc.cluster.local"


@pytest.mark.parametrize(
    ("spec", "kernel", "of_address"),
    [
        pytest.param({}, "zk-0", ("zk-0",), id="the pod's name"),
        pytest.param({"hostname": "a"}, "a", ("a",), id="a hostname"),
        pytest.param({"subdomain": "peers"}, "zk-0", (FULL, "zk-0"), id="a subdomain"),
        pytest.param(
            {"subdomain": "peers", "setHostnameAsFQDN": True}, FULL, (FULL, "zk-0"), id="as the host name"
        ),
        pytest.param({"setHostnameAsFQDN": True}, "zk-0", ("zk-0",), id="without a subdomain"),
        pytest.param(
            {"hostnameOverride": "a.example", "subdomain": "b"}, "a.example", ("a.example",), id="override"
        ),
        pytest.param({"hostNetwork": True, "hostname": "a"}, "node-1", ("node-1",), id="the host's network"),
        pytest.param({"hostname": "a" * 62 + "-b"}, "a" * 62, ("a" * 62,), id="too long"),
    ],
)
def test_names(spec: dict, kernel: str, of_address: tuple[str, ...]) -> None:
    pod = {"metadata": {"name": "zk-0", "namespace": "shop"}, "spec": spec}
    assert hostnames.of_pod(pod, "cluster.local", "node-1") == hostnames.Names(kernel, of_address)


def test_other_names() -> None:
    """A pod in the host's network finds the address of its own host name."""
    aliases = {"hostAliases": [{"ip": "192.0.2.9", "hostnames": ["a.example", "a"]}, {"ip": "192.0.2.8"}]}
    expected = (("192.0.2.9", ["a.example", "a"]), ("192.0.2.8", []))
    for spec, own in ((aliases, ()), ({**aliases, "hostNetwork": True}, (("172.30.0.11", ("node-1",)),))):
        pod = {"metadata": {"name": "zk-0", "namespace": "shop"}, "spec": spec}
        names = hostnames.of_pod(pod, "cluster.local", "node-1", ["172.30.0.11"])
        assert names.of_others == (*own, *expected)


def test_a_full_name_that_no_kernel_takes() -> None:
    spec = {"subdomain": "s" * 40, "setHostnameAsFQDN": True}
    pod = {"metadata": {"name": "zk-0", "namespace": "shop"}, "spec": spec}
    with pytest.raises(
        ConfigError, match=r"is too long \(64 characters is the max, 68 characters requested\)"
    ):
        hostnames.of_pod(pod, "cluster.local", "node-1")
