"""`balsa status`: every process of a cluster. The exit status is 1 if the cluster cannot answer requests."""

from __future__ import annotations

import sys
from argparse import ArgumentParser, Namespace
from typing import Any

from cluster import control, health
from cluster.client import ClusterClient
from cluster.cluster_spec import ClusterSpec, IpFamily
from cluster.commands import targets
from cluster.commands.hints import as_typed
from cluster.components import COMPONENTS
from cluster.errors import Unavailable
from cluster.home import Home
from cluster.state import images, instances, spec_file, unfinished_restore
from cluster.supervisor import process_table
from control_plane.api import load_balancers, machines, meta
from node.proxy import host_ports
from store.component import output


def arguments(parser: ArgumentParser) -> None:
    output.add_flag(parser, "table")


def run(args: Namespace) -> int:
    if (home := Home.find()).membership.exists():
        spec, leading, (displaced, trouble) = ClusterSpec(), dict[str, str](), _membership(home)
    else:
        home, spec = spec_file.existing()
        leading, displaced, trouble = _ask(home, spec)
        if spec.listen:
            displaced.append(f"other machines reach the cluster at {spec.listen}")
            displaced += [] if trouble else _machines(ClusterClient(home, spec))
    answer = control.call(home, {"op": "status"})
    answer["processes"] = health.with_signals(answer["processes"])
    for row in answer["processes"]:
        row["leader"] = leading.get(row["component"]) == row["name"]
        row["memory_bytes"] = process_table.pss_bytes(row["pid"]) if row["pid"] else 0
        row.pop("argv")
    taken = host_ports.taken(home.nodes / host_ports.LOCK)
    answer["ip_family"] = spec.ip_family
    answer["supervisor_memory_bytes"] = sum(
        process_table.pss_bytes(answer.get(each, 0)) for each in ("supervisor_pid", "standby_pid")
    )
    answer["absent"] = instances.remarks(home)
    answer["unfinished_restore"] = unfinished_restore.warning(home)
    answer["taken_ports"] = [each._asdict() for each in taken]
    answer["trouble"] = trouble
    answer["etcd"], of_etcd = _etcd(home, spec)
    if args.output in output.FOR_PROGRAMS:
        output.print_document(answer, args.output)
        return 1 if trouble else 0
    remarks = [
        *of_etcd,
        *displaced,
        *(f"service/{each.service} in {each.namespace}: {each}" for each in taken),
        *_ingress(answer, spec),
        images.situation(home),
    ]
    _print_status(answer, [*remarks, answer["unfinished_restore"]])
    if trouble:
        sys.stdout.flush()
        raise Unavailable(trouble)
    return 0


def _ask(home: Home, spec: ClusterSpec) -> tuple[dict[str, str], list[str], str]:
    """Return the leaders, the remarks on load balancers, and why those are incomplete. Raises NotRunning."""

    def ask_api() -> tuple[dict[str, str], list[str]]:
        leased = targets.leaders(home, spec, COMPONENTS.keys() - {"store"})
        return leased, _displaced_ports(ClusterClient(home, spec))

    try:
        (leading, displaced), trouble = health.guarded(home, ask_api), ""
    except Unavailable as error:
        leading, displaced, trouble = {}, [], str(error)
    return leading | targets.leaders(home, spec, ["store"]), displaced, trouble


def _machines(client: ClusterClient) -> list[str]:
    """Describe each machine that has joined."""
    nodes, _ = client.api(f"/api/v1/nodes?labelSelector={machines.JOINED}")
    return [
        f"joined: {meta.name_of(each)} at {meta.annotations(each).get(machines.ADDRESS)} {_standing(each)}"
        for each in (nodes or {}).get("items", ())
    ]


def _standing(node: dict[str, Any]) -> str:
    if not meta.condition_is_true(node, "Ready"):
        return f"is not Ready; see `balsa why node/{meta.name_of(node)}`"
    network = meta.condition(node, "NetworkUnavailable") or {}
    return f"is cut off: {network.get('message')}" if network.get("status") == "True" else "is Ready"


def _membership(home: Home) -> tuple[list[str], str]:
    """Return what a machine that has joined says of itself, and what is wrong. Raises ClusterError."""
    from cluster.machines import member
    from cluster.state import joined

    own = joined.load(home)
    return [f"this machine is the node {own.name} of the cluster at {own.first}:{own.port}"], member.trouble(
        home
    )


def _etcd(home: Home, spec: ClusterSpec) -> tuple[list[dict[str, object]], list[str]]:
    """Return the members of an existing etcd, as data and as lines."""
    if not spec.etcd_servers:
        return [], []
    from cluster.lifecycle import etcd

    members = etcd.members(ClusterClient(home, spec).store_access)
    return members, [f"etcd: {etcd.shown(each)}" for each in members]


def _displaced_ports(ask: ClusterClient) -> list[str]:
    """Describe the load balancers that could not bind the ports of their services."""
    services, _ = ask.api("/api/v1/services?fieldSelector=spec.type%3DLoadBalancer")
    return [
        f"service/{meta.name_of(each)} in {meta.namespace_of(each)}: port {port.port} is served at "
        f"{port.address}:{port.at}; see `balsa doctor`"
        for each in (services or {}).get("items", ())
        for port in load_balancers.served(each)
        if port.at != port.port
    ]


def _ingress(answer: dict[str, Any], spec: ClusterSpec) -> list[str]:
    """Say where browsers find hosts under .localhost, once the ingress controller runs."""
    return [
        f"ingress: http://HOST:{spec.ports[name + '/http']}/ and https://HOST:{spec.ports[name + '/https']}/, "
        "where HOST is a name under .localhost"
        for name in (row["name"] for row in answer["processes"] if row["component"] == "ingress-controller")
    ]


def _print_status(answer: dict[str, Any], remarks: list[str]) -> None:
    header = ("NAME", "ROLE", "STATE", "PID", "PORT", "UPTIME", "RESTARTS", "LAST EXIT", "MEMORY")
    rows = [header]
    led = {row["component"] for row in answer["processes"] if row["leader"]}
    for row in answer["processes"]:
        rows.append(
            (
                row["name"], _role(row, row["component"] in led), row["state"],
                str(row["pid"] or "-"), str(row["port"]),
                f"{row['uptime_s']:.0f}s", str(row["restarts"]), row["last_exit"] or "-", _mib(row["memory_bytes"]),
            )
        )  # fmt: skip
    output.print_table(rows)
    total = answer["supervisor_memory_bytes"] + sum(row["memory_bytes"] for row in answer["processes"])
    print(f"\nnetwork: {answer['network']}{_because(answer['network_reason'])}{_families(answer)}")
    for each in answer.get("by_load", ()):
        used = each["processors_used"]
        print(
            f"{each['component']}: {each['number']} of {each['fewest']}..{each['most']}, as the load needs"
            + (f"; they use {used:.2f} CPUs" if used is not None else "")
        )
    for row in answer["processes"]:
        for fault in row.get("faults", ()):
            print(as_typed(f"{row['name']} has the fault {fault}; `balsa chaos heal` ends it"))
    for remark in filter(None, (*answer["absent"], *remarks)):
        print(as_typed(remark))
    if outdated := [row["name"] for row in answer["processes"] if row.get("outdated")]:
        print(f"still to be restarted, for new code or certificates: {', '.join(outdated)}")
    print(f"supervisor: {_supervisor(answer)}, {_mib(answer['supervisor_memory_bytes'])}; all: {_mib(total)}")


def _supervisor(answer: dict[str, Any]) -> str:
    text = f"pid {answer['supervisor_pid']}"
    if standby := answer.get("standby_pid"):
        text += f", standby {standby}"
    if takeovers := answer.get("takeovers"):
        text += f", replaced {'once' if takeovers == 1 else f'{takeovers} times'}"
    return text


def _families(answer: dict[str, Any]) -> str:
    if answer["ip_family"] == IpFamily.IPV4:
        return ""
    why = answer.get("without_ipv6")
    return f"; IPv4 only: {why}" if why else "; IPv4 and IPv6"


def _role(row: dict[str, Any], has_leader: bool) -> str:
    component = COMPONENTS[row["component"]]
    if component.leader:
        return "leader" if row["leader"] else component.follower if has_leader else "-"
    return "active" if row["state"] == "running" else "-"


def _mib(size_bytes: int) -> str:
    return f"{size_bytes / 2**20:.1f} MiB"


def _because(reason: str) -> str:
    return f" ({reason})" if reason else ""
