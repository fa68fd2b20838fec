"""The state directory of a machine that has joined a cluster, and the processes that follow from it."""

from __future__ import annotations

from cluster.components import machine_agent, node
from cluster.components.plan import Process
from cluster.errors import ClusterError, StateDamaged
from cluster.home import Home
from node.machine.membership import Membership

NODE, DIRECTORY = "node", "node-joined"


class Files:
    def __init__(self, home: Home) -> None:
        self.kubeconfig = home.pki / "machine.kubeconfig"
        self.ca, self.certificate, self.key = (home.pki / each for each in ("ca.crt", "node.crt", "node.key"))
        self.node = home.nodes / DIRECTORY
        self.image_socket = home.root / "images.sock"


def load(home: Home) -> Membership:
    try:
        return Membership.read(home.membership)
    except FileNotFoundError:
        raise ClusterError(f"this machine has joined no cluster in {home.root}") from None
    except (OSError, ValueError) as error:
        raise StateDamaged(f"cannot read {home.membership}: {error}") from error


def processes(home: Home, own: Membership, kubelet_port: int) -> list[Process]:
    files = Files(home)
    common = (
        f"--kubeconfig={files.kubeconfig}",
        f"--network-directory={home.network}",
        f"--image-dir={home.images}",
        f"--tls-cert-file={files.certificate}",
        f"--tls-private-key-file={files.key}",
    )
    of_agent = (
        *common,
        f"--membership={home.membership}",
        f"--address={own.address}",
        f"--port={own.port}",
        f"--mtu={own.settings.mtu}",
        f"--image-socket={files.image_socket}",
    )
    of_node = (
        *common,
        f"--node-name={own.name}",
        f"--root-dir={files.node}",
        f"--hide-path={home.root}",
        f"--client-ca-file={files.ca}",
        f"--port={kubelet_port}",
        "--network=netns",
        f"--node-ip={own.node_ip}",
        f"--pod-cidr={own.pod_cidr}",
        f"--external-ips={own.address}",
        f"--image-source={files.image_socket}",
        *node.THRESHOLDS,
        *own.settings.node_flags,
        *own.own_flags,
    )
    return [
        Process(machine_agent.NAME, machine_agent.NAME, of_agent, own.port, of_agent),
        Process(NODE, NODE, of_node, kubelet_port, of_node),
    ]
