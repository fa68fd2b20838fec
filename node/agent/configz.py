"""/configz: the agent's settings, as those fields of a KubeletConfiguration that have a meaning here."""

from __future__ import annotations

from typing import TYPE_CHECKING

from node.agent.dns import DnsSettings
from node.agent.pod_spec import Obj

if TYPE_CHECKING:
    from node.agent.agent import Options


def document(options: Options, dns: DnsSettings) -> Obj:
    settings = options.settings
    configuration = {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "enableServer": True,
        "port": settings.announced_port,
        "authentication": {"webhook": {"enabled": True}, "anonymous": {"enabled": False}},
        "authorization": {"mode": "Webhook"},
        "clusterDomain": dns.domain,
        "clusterDNS": list(dns.servers),
        "resolvConf": str(dns.host_file or ""),
        "maxPods": settings.max_pods,
        "podCIDR": settings.pod_cidr,
        "providerID": settings.provider_id,
        "registerNode": options.register,
        "nodeStatusUpdateFrequency": f"{options.update_interval_s:g}s",
        "nodeLeaseDurationSeconds": settings.lease_duration_s,
        "seccompDefault": options.seccomp_default,
        "allowedUnsafeSysctls": list(options.unsafe_sysctls),
        "staticPodPath": str(options.manifests or ""),
    }
    return {"kubeletconfig": configuration}
