"""Finds settings that contradict each other, or do not fit the location of the state directory. Pure."""

from __future__ import annotations

from ipaddress import IPv4Address, IPv4Network
from pathlib import Path

from balsa_launcher.cluster_spec import ClusterSpec, numbered
from balsa_launcher.components import registry
from balsa_launcher.settings.etcd import missing_setting
from balsa_launcher.settings.kinds import MAX_PORT, OFF, ON
from balsa_launcher.settings.table import EGRESS, LOOPBACK_PORTS, PORTS, by_key
from balsa_node.dns.names import HOST_NAME


def conflict(spec: ClusterSpec) -> str:
    """Say which settings contradict each other, or return ""."""
    pods = IPv4Network(spec.cluster_cidr)
    if pods.overlaps(IPv4Network(spec.service_cidr)):
        return f"the range of pods, {pods}, overlaps that of services, {spec.service_cidr}"
    if spec.counts["nodes"] >= (ranges := 2 ** (24 - pods.prefixlen)):
        return f"the range of pods, {pods}, has room for {ranges - 1} nodes"
    if registry.port(spec) == spec.ports["apiserver"]:
        return f"the registry and the API server cannot share port {registry.port(spec)}"
    if spec.listen and spec.hostnames:  # the API server tells its own machine's nodes by their names
        return "other machines cannot join a cluster of `balsa kind` or with --hostnames, so it takes no --listen"
    for own in (spec.cluster_cidr, spec.service_cidr) if spec.listen else ():
        if IPv4Address(spec.outside()[0]) in IPv4Network(own):
            return f"--listen {spec.listen} lies in the cluster's own range {own}"
    for each in PORTS.of(spec):
        if each.node not in numbered("node", spec.counts["nodes"]):
            return f"port {each.port} leads to {each.node}, which this cluster does not have"
    if EGRESS.get(spec) == OFF and LOOPBACK_PORTS.opens_access(LOOPBACK_PORTS.get(spec)):
        return "--loopback-ports cannot be combined with --egress off, which lets pods reach only the cluster"
    return _store_listener_conflict(spec) or _store_for_pods_conflict(spec) or missing_setting(spec)


def _store_listener_conflict(spec: ClusterSpec) -> str:
    if spec.store_ports and not spec.is_store_only:
        return "--port takes several ports only with --store-only, since the API servers share one port"
    if spec.plain_http == ON and not spec.is_store_only:
        return (
            "--plain-http needs --store-only, since every pod and every user of this machine could otherwise "
            "read Kubernetes' Secrets"
        )
    peers = {spec.ports.get(f"{name}/peer"): name for name in spec.store_names()}
    for listener, port in spec.chosen_store_ports().items():
        member = listener.removesuffix("/client")
        if port > MAX_PORT:
            return f"--port: {member} would need port {port}, but the highest port is {MAX_PORT}"
        if port in peers:
            return f"--port: {member} cannot have port {port}, because it is the peer port of {peers[port]}"
    return ""


def _store_for_pods_conflict(spec: ClusterSpec) -> str:
    if not spec.store_namespaces():
        return ""
    if spec.etcd_servers:
        return "--store-for-pods needs Balsa's own store, since Balsa cannot issue credentials for --etcd-servers"
    if spec.listen:
        return (
            "--store-for-pods cannot be combined with --listen, since pods on other machines reach no member"
        )
    if EGRESS.get(spec) == OFF:
        return f"--store-for-pods cannot be combined with --egress off, since pods reach the store at {HOST_NAME}"
    return ""


def misplaced(spec: ClusterSpec, root: Path) -> str:
    """Return why a cluster with this specification cannot use this state directory (containerd takes no
    comma, colon or backslash in its path), or "" if it can."""
    if by_key()["runtime"].get(spec) == "containerd" and set(str(root)) & set(",:\\"):
        return (
            f"containerd cannot mount images below {root}, since the options of an overlay take no comma, colon or "
            "backslash in a path; set $BALSA_HOME to another directory, or use --runtime process"
        )
    return ""
