"""The feature gates of Kubernetes 1.36 that Balsa knows, and the flag `--feature-gates` of its components.

A gate is accepted at its default, where Balsa behaves as that says, and at the other value only if Balsa can switch
it. Everything else is refused: no gate is accepted and then has no effect.
"""

from __future__ import annotations

import argparse
from collections.abc import Iterable

from control_plane.api.version import MINOR

SWITCHABLE = {  # all are off by default; each with the gates that it needs
    "ClusterTrustBundle": (),
    "ClusterTrustBundleProjection": ("ClusterTrustBundle",),
    "ContainerStopSignals": (),
}
APIS = {"ClusterTrustBundle": ("certificates.k8s.io", "v1beta1")}  # served while the gate is on
_ON = """
    APIResponseCompression APIServerTracing ConstrainedImpersonation ContainerRestartRules
    CRDObservedGenerationTracking CRDValidationRatcheting KubeletEnsureSecretPulledImages KubeletPSI
    ResourceHealthStatus ResourceHealthStatusMessage
    CustomResourceFieldSelectors DeploymentReplicaSetTerminatingReplicas DRAAdminAccess DRAPrioritizedList
    DynamicResourceAllocation EnvFiles ExecProbeTimeout HostnameOverride HPAConfigurableTolerance ImageVolume
    InPlacePodLevelResourcesVerticalScaling InPlacePodVerticalScaling InPlacePodVerticalScalingInitContainers
    JobBackoffLimitPerIndex JobManagedBy JobPodReplacementPolicy JobSuccessPolicy
    KubeletFineGrainedAuthz MatchLabelKeysInPodAffinity MatchLabelKeysInPodTopologySpread MultiCIDRServiceAllocator
    MutatingAdmissionPolicy NFTablesProxyMode NodeDeclaredFeatures NodeInclusionPolicyInPodTopologySpread
    PodDeletionCost PodLevelResources PodLifecycleSleepAction PodObservedGenerationTracking
    PodReadyToStartContainersCondition PodSchedulingReadiness PodTopologyLabelsAdmission PortForwardWebsockets
    RestartAllContainersOnContainerExits SchedulerQueueingHints SidecarContainers
    StructuredAuthenticationConfiguration SupplementalGroupsPolicy TranslateStreamCloseWebsocketRequests WatchList
"""
_OFF = """
    CBORServingAndStorage CoordinatedLeaderElection CrossNamespaceVolumeDataSource CSIVolumeHealth GenericWorkload
    MemoryQoS NativeHistograms PodCertificateRequest QOSReserved VolumeLimitScaling
"""
DEFAULTS = {**dict.fromkeys(_ON.split(), True), **dict.fromkeys([*_OFF.split(), *SWITCHABLE], False)}
_VALUES = {"true": True, "t": True, "1": True, "false": False, "f": False, "0": False}

_switched_on: set[str] = set()  # in this process


def parse(text: str) -> frozenset[str]:
    """Return the gates that `A=true,B=false` switches on. Raises ValueError, which names all that are refused."""
    wanted = dict(_pair(each) for each in text.split(",") if each.strip())
    switched = frozenset(name for name, is_on in wanted.items() if is_on and name in SWITCHABLE)
    reasons = [
        f"{name} is always {'on' if DEFAULTS[name] else 'off'} in Balsa"
        for name, is_on in wanted.items()
        if DEFAULTS.get(name, is_on) != is_on and name not in SWITCHABLE
    ]
    reasons += [
        f"{name} needs {other}=true"
        for name in sorted(switched)
        for other in SWITCHABLE[name]
        if other not in switched
    ]
    if unknown := [name for name in wanted if name not in DEFAULTS]:
        reasons.insert(
            0, f"not among the gates of Kubernetes 1.{MINOR} that Balsa knows: {', '.join(unknown)}"
        )
    if reasons:
        raise ValueError(f"{'; '.join(reasons)}; it can switch {', '.join(SWITCHABLE)}")
    return switched


def _pair(text: str) -> tuple[str, bool]:
    name, _, value = (each.strip() for each in text.partition("="))
    if not name or value.lower() not in _VALUES:
        raise ValueError(f"{text!r} is not NAME=true or NAME=false")
    return name, _VALUES[value.lower()]


def add_flag(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--feature-gates",
        type=_argument,
        default="",
        metavar="NAME=BOOL,...",
        help=f"feature gates of Kubernetes; the API server switches {', '.join(SWITCHABLE)}, and the other "
        "components follow the objects that it serves",
    )


def _argument(text: str) -> frozenset[str]:
    try:
        return parse(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def switch_on(gates: Iterable[str]) -> None:
    """Have exactly these gates switched on in this process."""
    _switched_on.clear()
    _switched_on.update(gates)


def is_switched_on(gate: str) -> bool:
    return gate in _switched_on
