"""The names of release c7c3ed4 that the package `node` no longer has. This module also replaces that release's
`node.agent.node_selector`."""

from __future__ import annotations

import shutil
import socket
import ssl
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from cryptography import x509

from balsa_compat.adapters import Function, has, renamed, took, when
from control_plane.api import placement
from control_plane.api.meta import Object
from node import linux
from node.agent import confinement, cri_log, dynamic_resources, hostnames
from node.agent.access import Access
from node.agent.container_files import log_directory
from node.agent.dns import DnsSettings
from node.agent.dns import of_pod as resolv_conf_of
from node.agent.errors import ConfigError
from node.agent.eviction import usage
from node.agent.pod_spec import name, namespace, uid
from node.agent.volumes import config_map, secret
from node.agent.volumes.api_object import ObjectVolume
from node.runtime.interface import ContainerConfig, ContainerStatus, DiskUsage, SecurityContext
from node.runtime.process import mounts
from node.runtime.process.images import ImageStore
from node.runtime.process.set_images import on_host_files

NOT_ROOTFS = ("/dev", "/proc", "/sys")

# Which node a pod fits


def matches_node(pod: Object, node: Object) -> bool:
    return placement.belongs(pod["spec"], node)


def untolerated(pod: Object, taints: list[Object], effect: str) -> Object | None:
    """Find the first taint of that effect that the pod does not tolerate."""
    of_effect = (each for each in taints if each.get("effect") == effect)
    return next((each for each in of_effect if placement.repelled(pod["spec"], [each], effect)), None)


# The agent


def _dns(given: dict[str, Any], before: DnsSettings) -> DnsSettings:
    servers, domain = given.pop("cluster_dns", before.servers), given.pop("cluster_domain", before.domain)
    return replace(before, servers=servers, domain=domain)


def _options(proxy: bool = True, **same: Any) -> dict[str, Any]:
    same["dns"] = _dns(same, same.get("dns", DnsSettings()))
    return same if proxy else {**same, "proxy_mode": "none"}


def _parts(**same: Any) -> dict[str, Any]:
    dns = _dns(same, same.get("dns", DnsSettings)())
    return {
        "seccomp": confinement.SeccompProfiles(same["log_root"].parent / "seccomp"),
        **same,
        "dns": lambda: dns,
    }


options = when(has(Sequence, 5))(
    took(
        "self settings root update_interval_s= register= cluster_dns= cluster_domain= service_cidr= proxy= "
        "manifests= eviction= images= node_port_lock=",
        _options,
    )
)
parts = when(has(Callable, 10))(  # type: ignore[arg-type]
    took(
        "self runtime volumes objects status events prober clock host log_root services node forget_tokens= "
        "cluster_dns= cluster_domain= memory_bytes= says_pod_ip=",
        _parts,
    )
)
cluster_dns = property(lambda self: (self.dns() if callable(self.dns) else self.dns).servers)
cluster_domain = property(lambda self: (self.dns() if callable(self.dns) else self.dns).domain)
proxy = property(lambda self: self.proxy_mode != "none")
sources = when(has(bool, 6))(took("self lookup services pod_ips host_ips node says_pod_ip="))
_EVERY_END_IS_A_CRASH = SimpleNamespace(
    pod={"spec": {"containers": []}},
    ended_with_node=(),
    inherited=(),
    replaced=(),
    was_reset=lambda _: False,
    previous=lambda _: None,
    probes_of=lambda _: SimpleNamespace(liveness=None, startup=None),
)
backoff = took("ended", view=_EVERY_END_IS_A_CRASH)


def kubelet_server(
    today: Function,
    self: Any,
    node_name: str,
    parts: Any,
    manager: Any,
    network: Any,
    clock: Any,
    healthy: Any,
) -> None:
    """Admit administrators and the API server, by the authorities that the TLS context trusts."""

    async def refuse(*_: object) -> Object:
        return {}

    async def start(sock: socket.socket, context: ssl.SSLContext) -> None:
        trusted = [x509.load_der_x509_certificate(each) for each in context.get_ca_certs(binary_form=True)]
        self._access = Access(node_name, trusted, refuse, clock)
        await type(self).start(self, sock, context)

    today(self, node_name, parts, manager, network, clock, healthy, Access(node_name, (), refuse, clock))
    self.start = start


def unprepared(pod: Object) -> str:
    """Say why a node without drivers cannot give the pod its devices; empty for a pod without claims."""
    claims = ", ".join(dict.fromkeys(use.claim for use in dynamic_resources.uses(pod) if use.claim))
    return f"resource claims {claims}: no DRA driver is registered on this node" if claims else ""


# What the runtime is asked for


def hostname(pod: Object) -> str:
    return hostnames._shortened(
        str(pod["spec"].get("hostnameOverride") or pod["spec"].get("hostname") or name(pod))
    )


def security(pod: Object, spec: Object) -> SecurityContext:
    """Build a container's security context. Raises ConfigError."""
    asked = {**(pod["spec"].get("securityContext") or {}), **(spec.get("securityContext") or {})}
    if asked.get("runAsNonRoot") and asked.get("runAsUser") == 0:
        which = f'pod: "{name(pod)}_{namespace(pod)}({uid(pod)})", container: {spec["name"]}'
        raise ConfigError(f"container's runAsUser breaks non-root policy ({which})")
    made = confinement.security_context(
        pod, spec, asked.get("runAsUser"), confinement.SeccompProfiles(Path())
    )
    return replace(made, supplemental_groups=list(made.supplemental_groups))


@when(has(Sequence, 3))
def sandbox(
    today: Function,
    pod: Object,
    attempt: int,
    log_directory: str,
    dns: Sequence[str],
    domain: str,
    memory_volumes: Sequence[Any] = (),
) -> Any:
    names = hostnames.of_pod(pod, domain, hostname(pod))
    return today(
        pod, attempt, log_directory, names, resolv_conf_of(pod, DnsSettings(dns, domain))[0], memory_volumes
    )


container = took(
    "pod spec start sources mounts node_memory_bytes",
    lambda **same: {**same, "security": security(same["pod"], same["spec"])},
)

# Logs and disk use


def remove_logs(log_root: Path, pod: Object) -> None:
    shutil.rmtree(log_directory(log_root, pod), ignore_errors=True)


def records(path: Path, offset: int = 0) -> Iterator[cri_log.Record]:
    with path.open("rb") as file:
        file.seek(offset)
        yield from filter(None, map(cri_log.parse, iter(lambda: file.readline(cri_log.MAX_LINE_BYTES), b"")))


def offset_of_tail(today: Function, path: Path, lines: int) -> Any:
    with path.open("rb") as file:
        return today(file, lines, path.stat().st_size)


def measure(
    today: Function, pods: Iterable[tuple[Object, Sequence[ContainerStatus]]], pods_root: Path, log_root: Path
) -> Any:
    pods = list(pods)
    layers = {each.id: DiskUsage(rootfs_bytes(each)) for _, containers in pods for each in containers}
    return today(pods, layers, pods_root, log_root)


def rootfs_bytes(status: ContainerStatus) -> int:
    """Measure what the container has written outside of its volumes. Its overlays share one upper filesystem."""
    volumes = {each.container_path.rstrip("/") for each in status.config.mounts}
    layers: dict[str, int] = {}
    for point, kind, device, is_whole in usage._mounts(status.pid):
        if (
            is_whole
            and kind in ("overlay", "tmpfs")
            and point not in volumes
            and not point.startswith(NOT_ROOTFS)
        ):
            layers.setdefault(kind if kind == "overlay" else device, usage._used_bytes(status.pid, point))
    return sum(layers.values())


# Volumes

tear_down = took("self directory", services=None)
volume = when(has(bool, 3))(took("self path read_only= of_node= renew_at_s="))


@when(lambda *args, **_: len(args) > 4 and " " not in args[4])  # a word, where today's takes a sentence
def from_keys(today: Function, keys: Any, items: Any, mode: int, optional: bool, what: str) -> Any:
    return today(keys, items, mode, optional, f"references non-existent {what} key")


class ConfigMapVolume(ObjectVolume):
    def __init__(self) -> None:
        super().__init__(config_map.PLUGIN.field, config_map.PLUGIN.directory, config_map.PLUGIN.read)


class SecretVolume(ObjectVolume):
    def __init__(self) -> None:
        super().__init__(secret.PLUGIN.field, secret.PLUGIN.directory, secret.PLUGIN.read)


# The network

make_local = took("cidr", node_ip="")


def received(self: Any, data: bytes, client: tuple[str, int]) -> None:
    self.datagram_received(data, client)


def answer(self: Any, data: bytes, client: tuple[str, int]) -> None:
    self._send_to_client(client, data)


# The runtime `process`

process_container = took("self record directory status", ended=lambda _: None)
process_sandbox = took("self record directory changed", ended=lambda _: None)
container_steps = took("spec work shm stdio console", one_user_door=None, users=-1)
start_container = took("container shm pause_pid", renamed("pause_pid", "pid_owner"), users=-1)
rootfs = property(lambda self: self.layers[-1] if self.layers else "")


@when(has(Path, 4, "images"))
def process_runtime(
    today: Function,
    self: Any,
    root: Path,
    network: Any,
    hidden: Sequence[Path] = (),
    images: Path | None = None,
) -> None:
    today(self, root, network, hidden, images and ImageStore(images))


def image(today: Function, self: Any, reference: str, rootfs: str, config: dict[str, Any]) -> None:
    today(self, "", reference, "", (rootfs,) if rootfs else (), config, 0, is_stand_in=not rootfs)


def mounts_of(config: ContainerConfig, pod_uid: str, hidden: Sequence[str]) -> list[dict[str, Any]]:
    found = mounts.mounts_of(config, on_host_files("", {}, True), {}, pod_uid, hidden)
    return [{key: value for key, value in each.items() if key != "is_host_path"} for each in found]


def make_read_only(today: Function, path: str, recursive: bool = True) -> None:
    linux.restrict(path, linux.MS_RDONLY, below=recursive)
