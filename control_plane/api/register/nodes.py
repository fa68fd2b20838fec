"""The differences from Kubernetes in what a node does with pods, streams and Ingresses."""

from __future__ import annotations

from control_plane.api.register.difference import Difference, Notice

STOP_DURING_POST_START = Difference(
    "stop-during-post-start",
    kubernetes="lets a `postStart` hook end before it stops a pod, so a hook that hangs keeps the pod",
    balsa="stops the pod at once",
    text="Kubernetes would not stop this pod until the postStart hook of container {name} has ended",
    notice=Notice.EVENT,
)
POD_IP_DURING_POST_START = Difference(
    "pod-ip-during-post-start",
    kubernetes="leaves out `podIP` during a pod's first `postStart` hooks",
    balsa="reports it",
    text=(
        "Kubernetes would not report status.podIP until the postStart hook of container {name} has ended, "
        "so the hook must not wait for anything that needs that field"
    ),
    notice=Notice.EVENT,
    condition="if a hook takes 2 s or more",
)
SHORTENED_GRACE_PERIOD = Difference(
    "shortened-grace-period",
    kubernetes="finishes a container's stop with the grace period that it began with",
    balsa="follows a later, shorter period",
    text="Kubernetes would let container {name} use the longer grace period with which its stop began",
    notice=Notice.EVENT,
)
PRE_STOP_WITHOUT_GRACE_PERIOD = Difference(
    "pre-stop-without-grace-period",
    kubernetes=(
        "runs no `preStop` hook if a pod with a grace period of 0 reaches its deadline, or its main "
        "containers end"
    ),
    balsa="gives the hook a second",
    text="Kubernetes would skip the preStop hook of container {name}, as the grace period is 0",
    notice=Notice.EVENT,
)
READMITTED_POD = Difference(
    "readmitted-pod",
    kubernetes="admits running pods again when the kubelet restarts, and may then fail them",
    balsa="lets them run",
    text="Kubernetes would have failed this pod when its kubelet restarted: {reason}",
    notice=Notice.EVENT,
)
ENDED_CONTAINER_IN_NEW_SANDBOX = Difference(
    "ended-container-in-new-sandbox",
    kubernetes=(
        "runs a container with its own `restartPolicy: Never` again in a new sandbox, unless the pod has "
        "init containers"
    ),
    balsa="does not run it again",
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
        "removes the logs of an init container's earlier runs, of earlier runs in an ended pod, and of a "
        "deleted pod that a finalizer keeps"
    ),
    balsa="keeps them while the pod's object exists",
    text="A log of container {name} was read that Kubernetes would have removed",
    notice=Notice.EVENT,
    condition="when one is read",
)
UNSTARTED_POD_UNDER_PRESSURE = Difference(
    "unstarted-pod-under-pressure",
    kubernetes="evicts first the pods that have no container yet",
    balsa="spares them",
    text="The node is low on {resource}, and Kubernetes would also evict pods that have not started",
    notice=Notice.EVENT,
)
ZERO_EVICTION_THRESHOLD = Difference(
    "zero-eviction-threshold",
    kubernetes="refuses an eviction threshold of 0",
    balsa="never meets it",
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
    kubernetes="gives a renewed token to root once an ephemeral container has another user than the pod",
    balsa="still gives it to the pod's user",
    text=(
        "Kubernetes would give the next token in volume {volume} to root, because an ephemeral container "
        "has another user"
    ),
    notice=Notice.EVENT,
    condition="if that user could not read it",
)
GROUP_OF_IMAGE_USER = Difference(
    "group-of-image-user",
    kubernetes="ignores the group in an image's user, such as `USER 1000:2000`",
    balsa="gives the container that group, except with containerd",
    text="Kubernetes would ignore the group in the image's USER for container {name}; set runAsGroup",
    notice=Notice.EVENT,
    condition="if it is not the user's own group",
)
MEMORY_VOLUME_ON_DISK = Difference(
    "memory-volume-on-disk",
    kubernetes="keeps an `emptyDir` in memory even if only an ephemeral container mounts it",
    balsa="keeps it on the disk, where writes beyond its size succeed",
    text="Kubernetes would keep volume {volume} in memory, and refuse writes beyond its size",
    notice=Notice.EVENT,
)
MODE_OF_VOLUME_ROOT = Difference(
    "mode-of-volume-root",
    kubernetes="makes the root of a Secret, ConfigMap, downward API or projected volume world-writable",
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
    kubernetes="with containerd, leaves the children of a timed-out probe running",
    balsa="kills them, except with containerd",
    text=(
        "Kubernetes with containerd would leave the command's child processes running after the timeout, "
        "and may wait for them; give them a timeout of their own"
    ),
    notice=Notice.EVENT,
)
OPEN_OUTPUT_OF_PROBE = Difference(
    "open-output-of-probe",
    kubernetes="with containerd, waits beyond a probe's timeout for children that hold its output",
    balsa="takes the command's result at the timeout, except with containerd",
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
        "also sends the first client of an interactive container up to 64 KiB of earlier output, except "
        "with containerd"
    ),
    text="Kubernetes would not send an attached client what the container wrote earlier; read its log",
    notice=Notice.EVENT,
    condition="if that includes a whole line",
)
EXEC_WITHOUT_CLIENT = Difference(
    "exec-without-client",
    kubernetes="lets the command of an exec go on when its client leaves",
    balsa="[may send it SIGHUP](#streams-and-logs)",
    text="Kubernetes would let the command of an exec go on without its client; it got SIGHUP",
    notice=Notice.EVENT,
)
HALF_CLOSED_FORWARD = Difference(
    "half-closed-forward",
    kubernetes="over WebSocket channels, closes a forwarded connection a second after the pod has ended its side",
    balsa="waits until the client is silent for a second",
    text="Kubernetes would close a forwarded connection a second after the pod has ended its side",
    notice=Notice.EVENT,
    condition="if data comes later",
)
DAMAGED_LOG_RECORD = Difference(
    "damaged-log-record",
    kubernetes="fails if the first record that it reads of a log is damaged",
    balsa="skips the record",
    text="Kubernetes would fail to read this log, because its first record is damaged",
    notice=Notice.EVENT,
)
SLOW_LOG_FOLLOWER = Difference(
    "slow-log-follower",
    kubernetes="skips rotated files of a log when a follower is slow",
    balsa="follows through all that are still there",
    text="Kubernetes would skip rotated files of this log, because its follower is too slow",
    notice=Notice.EVENT,
)
ADDED_CONTENT_LENGTH = Difference(
    "added-content-length",
    kubernetes="with ingress-nginx, adds no length to a POST, PUT or PATCH without a body",
    balsa="adds `Content-Length: 0`",
    text="ingress-nginx would not add Content-Length: 0 to this request, and some servers need it",
    notice=Notice.INGRESS_HEADER,
)
STREAMED_REQUEST = Difference(
    "streamed-request",
    kubernetes="with ingress-nginx, holds a chunked request until it is whole",
    balsa="streams it if it is unfinished 1 s after its first MiB or its `Expect: 100-continue`",
    text="ingress-nginx would wait for the whole request; set proxy-request-buffering to off",
    notice=Notice.INGRESS_HEADER,
    condition="if the backend accepts the request before its end",
)
REQUEST_SENT_IN_CHUNKS = Difference(
    "request-sent-in-chunks",
    kubernetes="with ingress-nginx, gives every chunked request a length",
    balsa=(
        "sends chunks if it streams the request, or if the request [does not fit in "
        "memory](#ingress-beside-nginx)"
    ),
    text="ingress-nginx would send this request with a Content-Length, and Balsa sent chunks",
    notice=Notice.INGRESS_HEADER,
)
