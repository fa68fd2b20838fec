"""The differences from Kubernetes in what the API server accepts in ordinary requests, and in admission."""

from __future__ import annotations

from http import HTTPStatus

from control_plane.api.register.difference import Difference

TOLERATE_UNREADY_ANNOTATION = Difference(
    "tolerate-unready-annotation",
    kubernetes="ignores the annotation `service.alpha.kubernetes.io/tolerate-unready-endpoints`",
    balsa='treats the value `"true"` like `publishNotReadyAddresses: true`',
    text="Kubernetes ignores the annotation {annotation}; set spec.publishNotReadyAddresses instead",
)
SHARED_HEALTH_CHECK_PORT = Difference(
    "shared-health-check-port",
    kubernetes="refuses a `healthCheckNodePort` that is also a `nodePort` of the Service",
    balsa="accepts it",
    text="Kubernetes refuses a spec.healthCheckNodePort that is also the nodePort of a port",
    refusal=HTTPStatus.INTERNAL_SERVER_ERROR,
)
RESERVED_CLUSTER_IP = Difference(
    "reserved-cluster-ip",
    kubernetes="refuses a `clusterIP` that is the network or broadcast address of its range",
    balsa="allocates it",
    text="Kubernetes refuses the cluster IP {address}, the network or broadcast address of its range",
    refusal=HTTPStatus.UNPROCESSABLE_ENTITY,
)
NODE_PORT_OUTSIDE_RANGE = Difference(
    "node-port-outside-range",
    kubernetes=(
        "refuses a `nodePort` outside the node port range, even if the Service has "
        "`allocateLoadBalancerNodePorts: false`"
    ),
    balsa="allocates the port for such a Service",
    text="Kubernetes refuses the node port {port}, which is outside the range {ports}",
    refusal=HTTPStatus.UNPROCESSABLE_ENTITY,
)
LOOPBACK_ENDPOINT = Difference(
    "loopback-endpoint",
    kubernetes="refuses an endpoint with a loopback address",
    balsa="accepts it",
    text="Kubernetes refuses an endpoint in the loopback range (127.0.0.0/8, ::1/128)",
    refusal=HTTPStatus.UNPROCESSABLE_ENTITY,
    condition=(
        "unless the endpoint has a `targetRef`, because pods have loopback addresses on a node without "
        "network namespaces"
    ),
)
NODE_WITHOUT_SWAP_CAPACITY = Difference(
    "node-without-swap-capacity",
    kubernetes="refuses to update a node whose swap capacity is not positive",
    balsa="updates it",
    text="Kubernetes refuses to update a node whose status.nodeInfo.swap.capacity is not positive",
    refusal=HTTPStatus.UNPROCESSABLE_ENTITY,
)
IMAGE_VOLUME_WITHOUT_REFERENCE = Difference(
    "image-volume-without-reference",
    kubernetes="after 1.36, refuses a pod template whose image volume has no `reference`",
    balsa="accepts the template, but refuses the pods that are created from it",
    text="Kubernetes refuses a pod template whose image volume has no reference",
    refusal=HTTPStatus.UNPROCESSABLE_ENTITY,
)
EMPTY_CLASS_PARAMETERS = Difference(
    "empty-class-parameters",
    kubernetes="refuses `parameters: {}` in an update of a StorageClass",
    balsa="treats the empty map as unset, and accepts the update",
    text="Kubernetes refuses `parameters: {{}}` in an update of a StorageClass; leave the field out",
    refusal=HTTPStatus.UNPROCESSABLE_ENTITY,
)
TEMPLATE_GENERATION_NOT_A_NUMBER = Difference(
    "template-generation-not-a-number",
    kubernetes="refuses a DaemonSet whose annotation `deprecated.daemonset.template.generation` is not a number",
    balsa="overwrites the annotation",
    text="Kubernetes refuses an annotation {annotation} that is not a number",
    refusal=HTTPStatus.BAD_REQUEST,
)
EMPTY_POD_CLAIMS = Difference(
    "empty-pod-claims",
    kubernetes="refuses `claims: []` in a pod's `spec.resources`",
    balsa="drops the field",
    text="Kubernetes refuses `claims: []` in the resources of a whole pod; leave the field out",
    refusal=HTTPStatus.UNPROCESSABLE_ENTITY,
)
ZERO_DELETION_TIMESTAMP = Difference(
    "zero-deletion-timestamp",
    kubernetes="refuses an update that adds the `deletionTimestamp` `0001-01-01T00:00:00Z`",
    balsa="treats that timestamp as unset",
    text="Kubernetes refuses an update that adds a deletionTimestamp, even the zero time",
    refusal=HTTPStatus.UNPROCESSABLE_ENTITY,
)
EMPTY_IMMUTABLE_DATA = Difference(
    "empty-immutable-data",
    kubernetes=(
        "refuses an update of an immutable Secret with `data: {}`, or of an immutable ConfigMap with "
        "`binaryData: {}`"
    ),
    balsa="treats the empty map as unset, and accepts the update",
    text="Kubernetes refuses `{key}: {{}}` in an update of an immutable object; leave the field out",
    refusal=HTTPStatus.UNPROCESSABLE_ENTITY,
)
MISSPELLED_TYPE_KEY = Difference(
    "misspelled-type-key",
    kubernetes=(
        "reads a wrongly capitalised key, such as `Apiversion` or `Kind`, as `apiVersion` or `kind`, and "
        "refuses the request if the value is wrong"
    ),
    balsa="treats the key as an unknown field",
    text="Kubernetes reads the key {key} as {field}, and refuses its value",
    refusal=HTTPStatus.BAD_REQUEST,
)
REVIVED_CONTAINER = Difference(
    "revived-container",
    kubernetes=(
        "refuses a pod status update that moves a container out of the terminated state, if the container "
        "is not allowed to restart"
    ),
    balsa="accepts it",
    text="Kubernetes refuses a status in which the container {name} is no longer terminated",
    refusal=HTTPStatus.UNPROCESSABLE_ENTITY,
)
REPLICA_SETS_BY_REPLICAS = Difference(
    "replica-sets-by-replicas",
    kubernetes="refuses to select ReplicaSets by `status.replicas`",
    balsa="selects them",
    text="Kubernetes refuses to select ReplicaSets by status.replicas",
    refusal=HTTPStatus.BAD_REQUEST,
)
EMPTY_PRECONDITION = Difference(
    "empty-precondition",
    kubernetes="refuses a deletion whose precondition is an empty `uid` or `resourceVersion`",
    balsa="ignores that precondition",
    text="preconditions.{name} is empty: Balsa ignores it, but Kubernetes refuses the deletion",
    refusal=HTTPStatus.CONFLICT,
)
BLANK_TOKEN = Difference(
    "blank-token",
    kubernetes=(
        "reports a token that contains only whitespace as authenticated in a TokenReview, with the "
        "anonymous user"
    ),
    balsa="reports that the token is invalid",
    text="Kubernetes authenticates a token of blanks as system:anonymous if anonymous requests are allowed",
)
NO_CONTAINER_NAMED = Difference(
    "no-container-named",
    kubernetes=(
        "refuses a log, exec or attach request that does not name a container if the pod has several "
        "containers"
    ),
    balsa="uses the container that the annotation `kubectl.kubernetes.io/default-container` names",
    text="Kubernetes refuses a request that names no container if the pod has several",
    refusal=HTTPStatus.BAD_REQUEST,
)
LOG_STREAM_OPTION = Difference(
    "log-stream-option",
    kubernetes=(
        "refuses the log option `stream`, unless the alpha feature gate `PodLogsQuerySplitStreams` is enabled"
    ),
    balsa="supports the option, even together with `tailLines`",
    text="Kubernetes refuses the option `stream`, unless the alpha gate PodLogsQuerySplitStreams is on",
    refusal=HTTPStatus.UNPROCESSABLE_ENTITY,
)
ENCODED_SLASH_IN_PROXY = Difference(
    "encoded-slash-in-proxy",
    kubernetes="decodes `%2F` in a path that it proxies to a pod or Service",
    balsa="leaves it encoded",
    text="Kubernetes decodes %2F to a slash in a path that it proxies",
)
OVERHEAD_DIFFERS_FROM_CLASS = Difference(
    "overhead-differs-from-class",
    kubernetes=(
        "refuses a pod if a reinvoked webhook or policy changes its `overhead` so that it no longer matches "
        "the RuntimeClass"
    ),
    balsa="accepts it",
    text="Kubernetes refuses a pod whose overhead differs from that of its RuntimeClass",
    refusal=HTTPStatus.FORBIDDEN,
)
OVERHEAD_MEETS_LIMIT_RANGE = Difference(
    "overhead-meets-limit-range",
    kubernetes="does not count a pod's `overhead` towards a LimitRange's minimum or ratio",
    balsa="also accepts a pod that satisfies the LimitRange only when the overhead is counted",
    text="Kubernetes does not count overhead, and refuses this pod: {violation}",
    refusal=HTTPStatus.FORBIDDEN,
)
UNCONFINED_SECCOMP_ANNOTATION = Difference(
    "unconfined-seccomp-annotation",
    kubernetes="refuses the seccomp annotation `unconfined` under Pod Security Standards before v1.19",
    balsa="accepts it",
    text='Kubernetes refuses the annotation {key}=unconfined under PodSecurity "{policy}"',
    refusal=HTTPStatus.FORBIDDEN,
)
POLICY_CHANGES_TYPE = Difference(
    "policy-changes-type",
    kubernetes="does not let a mutating policy change `apiVersion` or `kind`",
    balsa="ignores that change, and accepts the object",
    text="Kubernetes does not let a policy change the {key} of an object",
)
UNKNOWN_PARAM_KIND = Difference(
    "unknown-param-kind",
    kubernetes="refuses a request that matches a policy with an unknown `paramKind`",
    balsa="accepts it if no matching binding has a `paramRef`",
    text="Kubernetes refuses this request: the paramKind of policy '{policy}' is unknown",
    refusal=HTTPStatus.UNPROCESSABLE_ENTITY,
    condition="if a binding matches",
)
ESCALATE_BY_NAME_ON_CREATE = Difference(
    "escalate-by-name-on-create",
    kubernetes=(
        "refuses a POST of a role that requires the `escalate` permission, if the user has that permission "
        "only for certain `resourceNames`"
    ),
    balsa="accepts it if the role has one of those names",
    text="Kubernetes refuses to create this role: the verb escalate with resourceNames does not apply to a POST",
    refusal=HTTPStatus.FORBIDDEN,
)
TOKEN_REQUEST_WITH_OTHER_NAME = Difference(
    "token-request-with-other-name",
    kubernetes="refuses a TokenRequest whose `metadata.name` is not that of the service account",
    balsa="issues a token for the service account in the URL",
    text="Kubernetes refuses a TokenRequest whose metadata.name does not match the service account name",
    refusal=HTTPStatus.UNPROCESSABLE_ENTITY,
)
TOKEN_REQUEST_WITH_OTHER_NAMESPACE = Difference(
    "token-request-with-other-namespace",
    kubernetes="refuses a TokenRequest whose `metadata.namespace` is not that of the service account",
    balsa="issues a token for the service account in the URL",
    text="Kubernetes refuses a TokenRequest whose metadata.namespace does not match the namespace in the URL",
    refusal=HTTPStatus.BAD_REQUEST,
)
