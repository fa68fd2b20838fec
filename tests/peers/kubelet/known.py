"""The differences that may stay, each with its reason. The kubelet is 1.34 on containerd 1.6; Balsa follows 1.36.

A line reads `place: the kubelet's ≠ Balsa's`. Paths in the reasons are those of Kubernetes 1.36, below pkg/kubelet.
"""

import re
from collections.abc import Iterable
from functools import lru_cache
from typing import NamedTuple


class Known(NamedTuple):
    line: str
    reason: str
    when: str = ""
    """A pattern that has to be found in the scenario, or in the picture of the kubelet's pod."""


# These are replaced only in the kubelet's messages, so Balsa's must equal the result.
KUBELET_WORDINGS = (
    # images/image_manager.go and kuberuntime/kuberuntime_container.go have new words.
    (r"already present on machine$", r"\g<0> and can be accessed by the pod"),
    (r"^(Normal Created \S+) Created container: \w+$", r"\1 Container created"),
    (r"^(Normal Started \S+) Started container \w+$", r"\1 Container started"),
    # containerd and runc wrap the cause of an error in their own calls.
    (r"rpc error: code = \w+ desc = ", ""),
    (r'failed to generate container "<id>" spec: failed to generate spec: ', ""),
    (r"failed to create containerd task: failed to create shim task: OCI runtime create failed: ", ""),
    (r'failed to exec in container: failed to start exec "<id>": OCI runtime exec failed: ', ""),
    (r"(runc create|exec) failed: (unable to start container process: )?(.*): unknown", r"\3"),
    (r'failed to generate container "<id>" spec: ', ""),
)
# These are replaced on both sides. Each runtime has its own words for these causes, which decide when events merge.
WORDINGS = (
    (r"^(Warning (Failed|Unhealthy) \S+ )\(combined from similar events\): ", r"\1"),
    (
        r"error during container init: mkdir \S+: not a directory|cannot enter the working directory .*",
        "<bad cwd>",
    ),
    (r"the working directory '\w+' must be", "Cwd must be"),
    (r'(Failed to pull image "[^"]+"|ErrImagePull): .*', r"\1: <cause>"),
    (r"failed to pull and unpack image .*", "<cause>"),
)

_ENDED = r"'phase': '(Failed|Succeeded)'"
_RESTARTED = r"'restartCount': [1-9]"
_REPLACED = rf"{_RESTARTED}|set_image\(.*delete\("  # or it was stopped for an image that never came

OF_VERSION = (
    Known(r"^\.container\.\w+\.user: absent ≠ \{'linux'", "containerd 1.6 does not report the user"),
    Known(
        r"^\.status\.conditions\.PodReadyToStartContainers\.(reason|message): absent ≠ ",
        "status/generate.go of 1.37 says why the sandbox is not ready",
    ),
    Known(
        r"^\.event\.Warning FailedToRetrieveImagePullSecret .*: seen ≠ absent$",
        "kubelet.go of 1.37 reports missing pull Secrets only when a pull fails",
    ),
    Known(
        r"^\.container\.\w+\.lastState\.terminated: absent ≠ ",
        "kubelet_pods.go keeps the last state when it removes a container's previous run",
        when=_REPLACED,
    ),
    Known(
        r"^\.log\.\w+\.previous=true: 400 previous .* not found ≠ 200 ",
        "a log request finds the previous run through that last state",
        when=_REPLACED,
    ),
    Known(
        r"^\.container\.debug\.lastState\.terminated: absent ≠ |^\.log\.debug\.previous=true: 400 .* ≠ 200 ",
        "kubelet_pods.go also keeps the last state of an ephemeral container that could not start",
        when=r"debug\(\('no-such-program",
    ),
    Known(
        r"^\.status\.conditions\.Initialized\.(status: False ≠ True|\w+: .* ≠ absent)$",
        "status/generate.go: a pod that was initialized stays so when a sidecar ends",
        when=r"^(?=.*'restartCount': [1-9]|.*'terminated')(?=.*incomplete status: \[(s|t|s t)\])",
    ),
    Known(
        r"",
        "prober/worker.go: a container that has started gets no startup probe again when the kubelet restarts",
        when=r"^(?=.*restart\()(?=.*set_sick\(\w, True).*Startup probe failed",
    ),
    Known(
        r"",
        "kuberuntime/kuberuntime_container.go sends a variable's value as bytes, so the container is created",
        when="grpc: error while marshaling: string field contains invalid UTF-8",
    ),
)
# Balsa shows the same as a kubelet, but sooner.
OF_SPEED = (
    Known(
        r"^\.container\.\w\.state\.waiting\.(reason: \w*Image\w* ≠ PodInitializing|message: .*image.* ≠ absent)$"
        r"|^\.log\..* ≠ 400 .* is waiting to start: PodInitializing$",
        "a kubelet shows the error of a corrected image until its next try, which a sidecar that is down delays",
        when=r"^(?=.*set_image\(\w, (box:1500|example))(?=.*(Warning Failed|Warning BackOff) \[[st]\])",
    ),
    Known(
        r"^\.container\.\w+\.(started: True ≠ False|ready: \w+ ≠ \w+|state\.running: .* ≠ absent"
        r"|state\.terminated: absent ≠ )|^\.status\.conditions\.(Containers)?Ready\."
        r"|^\.mounted\.\w: no exec ≠ absent",
        "a kubelet reports no container's end until all containers of a deleted pod have ended",
        when=r"'deletion': 600",
    ),
    Known(
        r"^\.event\.Warning FailedMount .*configmap .* not found: absent ≠ seen$",
        "a kubelet notices that a mounted ConfigMap is gone at its next sync, after a minute; Balsa does at once",
        when=r"delete_settings\(\)",
    ),
    Known(
        r"^\.status\.|^\.container\.\w\.state\.|^\.log\..*is waiting to start: .* ≠ 400 .* is terminated$",
        "a kubelet waits two minutes for a volume that cannot be mounted, before it looks at the pod's deadline",
        when=r"^(?=.*set_deadline\(1\))(?=.*'phase': 'Pending')(?=.*Warning FailedMount)",
    ),
)
# These are known gaps. docs/maintainers/small-differences.md has those that no test finds.
OPEN = (
    Known(
        r"^\.status\.conditions\.PodReadyToStartContainers\.status: False ≠ True"
        r"|^\.container\.\w\.state\.waiting\.(reason: ContainerCreating|message: absent) ≠ "
        r"|^\.log\..*ContainerCreating ≠ 400 .* is waiting to start",
        "a kubelet reports nothing while a postStart hook runs; from 1.36 on, only that the sandbox is ready",
        when=r'^(?!.*release\(\)).*"hold"',
    ),
    Known(
        r"^\.event\.Warning BackOff .* Back-off restarting failed container .*: seen ≠ absent$",
        "a kubelet announces the backoff after a failed probe, and only then sees that exit code 0 is the end",
        when=r"'terminated': \{'containerID': '<id>', 'exitCode': 0.*probe, will be restarted",
    ),
    Known(
        r"^\.container\.[ab]\.state\.(waiting: .*PodInitializing.* ≠ absent|terminated: absent ≠ .*StatusUnknown)"
        r"|^\.log\.[ab]\..*PodInitializing ≠ .* is terminated$",
        "a kubelet asks if the last init container was up or done when the stop began; Balsa asks the condition",
        when=rf"{_ENDED}.*(Warning BackOff \[[st]\]|'[ij]': 'start [^']*TERM, end 0')",
    ),
    Known(
        r"^\.event\.Warning BackOff .* Back-off restarting failed container .*: seen ≠ absent$"
        r"|^\.container\.\w\.state\.waiting\.(reason: CrashLoopBackOff|message: back-off .*) ≠ "
        r"(?!CrashLoopBackOff|back-off)"
        r"|^\.event\.\w+ (BackOff|Failed) .*(pulling image|PullBackOff).*: absent ≠ seen$",
        "a kubelet counts a failure to create a container again as a crash; Balsa goes on showing the cause",
        when=r"Warning Failed \[\w\] Error: (InvalidImageName|ErrImage|configmap |couldn't find key)"
        r"|set_image\(\w, localhost:1/",
    ),
    Known(
        r"^\.status\.podIPs?: absent ≠ ",
        "a kubelet forgets the address of an ended pod when it restarts, and at times when it removes the sandbox",
        when=_ENDED,
    ),
    Known(
        r"^\.status\.conditions\.(Containers)?Ready\."
        r"(reason: ContainersNotReady ≠ PodFailed|message: .* ≠ absent)$",
        "a kubelet fails a deleted pod whose containers never ran after it has made the conditions",
        when=r"'phase': 'Failed'.*'deletion': 0",
    ),
    Known(
        r"^\.status\.(conditions\.\w+\.)?observedGeneration: \d ≠ \d$",
        "a kubelet acknowledges no edit while it stops a pod, and those of an ended pod when it restarts",
        when=rf"(restart|set_deadline)\(.*{_ENDED}",
    ),
)
BY_CHANCE = (
    Known(
        r"^\.event\.Normal Killing .*(Stopping container|failed liveness probe).*: seen ≠ absent$",
        "a kubelet's probe fails because the container has exited, before the kubelet has seen that",
        when=r"order_exit.*Liveness probe failed: .*(refused|reset|EOF)",
    ),
    Known(
        r"^\.journal\.s: (.*TERM[ a-z]*?)( after t)?((?:, end \d+)?) ≠ \1( after t)?\3$",
        "when another container uses up the grace period, both sidecars get their signal at once",
        when=r'"[abij]", "[\w-]+", "(stubborn|deaf)"|"preStop", "hang"',
    ),
    Known(
        r"^\.event\.Warning Unhealthy .*(: EOF|connection reset by peer|the container is not running): \w+ ≠ \w+$",
        "a probe was under way when its container ended",
        when=r"TERM|end \d|'exitCode': 137",
    ),
    Known(
        r"^\.journal\.s: (.*TERM[ a-z]*)((?:, end \d+)?) ≠ \1 after t\2$",
        "within a grace period of a second, a busy kubelet does not come as far as the second sidecar",
        when=r'delete\(1\)|"terminationGracePeriodSeconds": [01],',
    ),
    Known(
        r"^\.event\.Warning FailedMount .*(not registered|failed to sync \w+ cache.*): seen ≠ absent$",
        "a kubelet may mount a volume before it watches the volume's source",
    ),
    Known(
        r"^\.event\.Warning Unhealthy .*(CONTAINER_EXITED|no running task|cannot exec in a stopped"
        r"|container not created"
        r"|:808\d: connect: connection refused).*: seen ≠ absent$",
        "a kubelet goes on probing a container that has ended, until it next polls the runtime",
    ),
)


def unexplained(lines: Iterable[str], situation: str) -> list[str]:
    return [line for line in lines if not any(re.search(entry.when, situation) for entry in _matching(line))]


@lru_cache(maxsize=10_000)
def _matching(line: str) -> list[Known]:
    return [entry for entry in (*OF_VERSION, *OF_SPEED, *OPEN, *BY_CHANCE) if re.search(entry.line, line)]
