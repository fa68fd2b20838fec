"""The differences from Kubernetes in what a node does with pods, streams and Ingresses."""

from __future__ import annotations

from control_plane.api.register.difference import Difference, Notice

STOP_DURING_POST_START = Difference(
    "stop-during-post-start",
    kubernetes=(
        "waits for a `postStart` hook to finish before it stops a pod, so a hook that hangs blocks the stop"
    ),
    balsa="stops the pod at once",
    text="Kubernetes would not stop this pod until the postStart hook of container {name} has ended",
    notice=Notice.EVENT,
)
POD_IP_DURING_POST_START = Difference(
    "pod-ip-during-post-start",
    kubernetes=(
        "does not report `podIP` until the `postStart` hooks of a pod's first containers have finished"
    ),
    balsa="reports `podIP` while the hooks run",
    text=(
        "Kubernetes would not report status.podIP until the postStart hook of container {name} has ended, "
        "so the hook must not wait for anything that needs that field"
    ),
    notice=Notice.EVENT,
    condition="if a hook takes 2 s or more",
)
SHORTENED_GRACE_PERIOD = Difference(
    "shortened-grace-period",
    kubernetes="keeps the original grace period once a container has begun to stop",
    balsa="switches to a shorter grace period if a later request sets one",
    text="Kubernetes would let container {name} use the longer grace period with which its stop began",
    notice=Notice.EVENT,
)
PRE_STOP_WITHOUT_GRACE_PERIOD = Difference(
    "pre-stop-without-grace-period",
    kubernetes=(
        "skips the `preStop` hooks of a pod with a grace period of 0 when the pod reaches its deadline or "
        "its main containers exit"
    ),
    balsa="runs the hooks for up to one second",
    text="Kubernetes would skip the preStop hook of container {name}, as the grace period is 0",
    notice=Notice.EVENT,
)
READMITTED_POD = Difference(
    "readmitted-pod",
    kubernetes=(
        "repeats the admission checks for running pods when the kubelet restarts, and fails the pods that "
        "no longer pass"
    ),
    balsa="keeps the pods running",
    text="Kubernetes would have failed this pod when its kubelet restarted: {reason}",
    notice=Notice.EVENT,
)
ENDED_CONTAINER_IN_NEW_SANDBOX = Difference(
    "ended-container-in-new-sandbox",
    kubernetes=(
        "restarts an exited container when the pod's sandbox is recreated, even if the container has its "
        "own `restartPolicy: Never`. This does not apply to a pod with init containers."
    ),
    balsa="does not restart the container",
    text="Kubernetes would run container {name} again in a new sandbox, despite restartPolicy: Never",
    notice=Notice.EVENT,
)
INIT_CONTAINER_OUT_OF_MEMORY = Difference(
    "init-container-out-of-memory",
    kubernetes="counts an init container that is `OOMKilled` with exit code 0 as failed",
    balsa="counts it as successful",
    text="Kubernetes would count init container {name} as failed, since a process in it ran out of memory",
    notice=Notice.EVENT,
)
KEPT_LOG = Difference(
    "kept-log",
    kubernetes=(
        "removes the logs of an init container's earlier runs, and of any container's earlier runs once the "
        "pod has finished. It also removes the logs of a deleted pod that is waiting for a finalizer."
    ),
    balsa="keeps these logs as long as the Pod object exists",
    text="A log of container {name} was read that Kubernetes would have removed",
    notice=Notice.EVENT,
    condition="when such a log is read",
)
UNSTARTED_POD_UNDER_PRESSURE = Difference(
    "unstarted-pod-under-pressure",
    kubernetes="under node pressure, first evicts the pods that have not started a container yet",
    balsa="does not evict those pods",
    text="The node is low on {resource}, and Kubernetes would also evict pods that have not started",
    notice=Notice.EVENT,
)
ZERO_EVICTION_THRESHOLD = Difference(
    "zero-eviction-threshold",
    kubernetes="refuses an eviction threshold of 0",
    balsa="accepts the threshold, which never triggers an eviction",
    text="a kubelet refuses an eviction threshold of 0; write 0%",
    notice=Notice.LOG,
)
STATIC_POD_WITH_REFERENCES = Difference(
    "static-pod-with-references",
    kubernetes="since 1.34, refuses a static pod that refers to an API object, such as a ServiceAccount",
    balsa="tries to run it",
    text="a kubelet refuses this static pod, because it refers to an API object",
    notice=Notice.LOG,
)
OWNER_OF_RENEWED_TOKEN = Difference(
    "owner-of-renewed-token",
    kubernetes=(
        "makes root the owner of a renewed service account token file if an ephemeral container runs as a "
        "different user than the pod"
    ),
    balsa="keeps the pod's user as the owner",
    text=(
        "Kubernetes would give the next token in volume {volume} to root, because an ephemeral container "
        "has another user"
    ),
    notice=Notice.EVENT,
    condition="if the pod's user could not read the file in Kubernetes",
)
GROUP_OF_IMAGE_USER = Difference(
    "group-of-image-user",
    kubernetes="ignores the group in an image's user, such as `USER 1000:2000`",
    balsa="runs the container with that group, unless the runtime is containerd",
    text="Kubernetes would ignore the group in the image's USER for container {name}; set runAsGroup",
    notice=Notice.EVENT,
    condition="if the group is not the user's own group",
)
MEMORY_VOLUME_ON_DISK = Difference(
    "memory-volume-on-disk",
    kubernetes=(
        "keeps an `emptyDir` with `medium: Memory` in memory even if only an ephemeral container mounts it"
    ),
    balsa="keeps such a volume on disk, where writes beyond its size limit succeed",
    text="Kubernetes would keep volume {volume} in memory, and refuse writes beyond its size",
    notice=Notice.EVENT,
)
MODE_OF_VOLUME_ROOT = Difference(
    "mode-of-volume-root",
    kubernetes=(
        "makes the root directory of a Secret, ConfigMap, downward API or projected volume world-writable"
    ),
    balsa="gives it the mode 0755",
    text=(
        "Kubernetes would make {path} world-writable, so sshd with StrictModes would refuse "
        "authorized_keys; mount that file with subPath"
    ),
    notice=Notice.EVENT,
    condition="only for a `.ssh` directory with `authorized_keys`",
)
CHILDREN_OF_TIMED_OUT_PROBE = Difference(
    "children-of-timed-out-probe",
    kubernetes="with containerd, leaves the child processes of a timed-out exec probe running",
    balsa="kills the child processes, unless the runtime is containerd",
    text=(
        "Kubernetes with containerd would leave the command's child processes running after the timeout, "
        "and may wait for them; give them a timeout of their own"
    ),
    notice=Notice.EVENT,
)
OPEN_OUTPUT_OF_PROBE = Difference(
    "open-output-of-probe",
    kubernetes=(
        "with containerd, waits beyond an exec probe's timeout if child processes keep the command's output "
        "open"
    ),
    balsa="stops waiting at the timeout and uses the command's exit code, unless the runtime is containerd",
    text=(
        "Kubernetes with containerd would wait beyond the timeout for the command's background processes; "
        "redirect their output"
    ),
    notice=Notice.EVENT,
)
EARLIER_OUTPUT_ON_ATTACH = Difference(
    "earlier-output-on-attach",
    kubernetes="sends only new output to a client that attaches",
    balsa=(
        "also sends up to 64 KiB of earlier output to the first client that attaches to an interactive "
        "container, unless the runtime is containerd"
    ),
    text="Kubernetes would not send an attached client what the container wrote earlier; read its log",
    notice=Notice.EVENT,
    condition="if the earlier output includes a complete line",
)
EXEC_WITHOUT_CLIENT = Difference(
    "exec-without-client",
    kubernetes="keeps the command of an exec running when the client disconnects",
    balsa="[may send SIGHUP to the command](#streams-and-logs)",
    text="Kubernetes would let the command of an exec go on without its client; it got SIGHUP",
    notice=Notice.EVENT,
)
HALF_CLOSED_FORWARD = Difference(
    "half-closed-forward",
    kubernetes=(
        "closes a port-forward connection over WebSocket channels one second after the pod has closed its "
        "side"
    ),
    balsa="keeps the connection open until the client has sent nothing for one second",
    text="Kubernetes would close a forwarded connection a second after the pod has ended its side",
    notice=Notice.EVENT,
    condition="if the client sends data after the first second",
)
DAMAGED_LOG_RECORD = Difference(
    "damaged-log-record",
    kubernetes="fails a log request if the first record that it reads is damaged",
    balsa="skips the record",
    text="Kubernetes would fail to read this log, because its first record is damaged",
    notice=Notice.EVENT,
)
SLOW_LOG_FOLLOWER = Difference(
    "slow-log-follower",
    kubernetes="skips rotated log files if a client that follows the log reads too slowly",
    balsa="sends all rotated files that still exist",
    text="Kubernetes would skip rotated files of this log, because its follower is too slow",
    notice=Notice.EVENT,
)
ADDED_CONTENT_LENGTH = Difference(
    "added-content-length",
    kubernetes="with ingress-nginx, does not add `Content-Length` to a POST, PUT or PATCH without a body",
    balsa="adds `Content-Length: 0`",
    text="ingress-nginx would not add Content-Length: 0 to this request, and some servers need it",
    notice=Notice.INGRESS_HEADER,
)
STREAMED_REQUEST = Difference(
    "streamed-request",
    kubernetes="with ingress-nginx, buffers a chunked request until it is complete",
    balsa=(
        "starts to stream the request to the backend if it is still incomplete 1 s after its first MiB, or "
        "1 s after its `Expect: 100-continue` header"
    ),
    text="ingress-nginx would wait for the whole request; set proxy-request-buffering to off",
    notice=Notice.INGRESS_HEADER,
    condition="if the backend sends a success response before the request is complete",
)
REQUEST_SENT_IN_CHUNKS = Difference(
    "request-sent-in-chunks",
    kubernetes="with ingress-nginx, forwards every chunked request with a `Content-Length`",
    balsa=(
        "forwards the request in chunks if it streams the request (see `streamed-request`), or if the "
        "request [does not fit in memory](#ingress-beside-nginx)"
    ),
    text="ingress-nginx would send this request with a Content-Length, and Balsa sent chunks",
    notice=Notice.INGRESS_HEADER,
)
