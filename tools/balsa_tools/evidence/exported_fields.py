"""The fields whose values an export holds. Of every other field, it holds only the name. Data only.

Numbers, booleans, times and quantities of built-in kinds are always included. Add a text only if it is a name, a
reference, an address, a state or a setting with fixed choices. `message` and `note` are quoted output, and are
masked.
"""

TEXTS = frozenset(
    """
    accessMode accessModes action add address addressType addresses admissionReviewVersions allocationMode
    apiGroup apiGroups apiVersion apiVersions appProtocol architecture attacher audience audiences bootID cidr
    cidrs claimName clusterIP clusterIPs completedIndexes completionMode component concurrencyPolicy
    conditionType container containerID containerName containerRuntimeVersion containers controller
    currentRevision currentVolumeAttributesClassName declaredFeatures device deviceClassName
    devicePath dnsPolicy driver driverName drop effect except externalIPs externalName externalTrafficPolicy
    failed failedIndexes failurePolicy fieldPath fieldsType finalizers fsGroupChangePolicy fsType
    generateName group groups handler health holderIdentity host hostIP hostname
    hostnameOverride hostnames hosts image imageID imagePullPolicy ingressClassName internalTrafficPolicy ip
    ipFamilies ipFamilyPolicy ipMode ips kernelVersion key kind kubeProxyVersion kubeletVersion
    loadBalancerClass loadBalancerIP loadBalancerSourceRanges localhostProfile managedBy manager
    matchLabelKeys matchPolicy medium message mismatchLabelKeys mode mountPath mountPropagation name names
    nameservers namespace namespaces nodeAffinityPolicy nodeID nodeName nodeTaintsPolicy nominatedNodeName
    nonResourceURLs note operatingSystem operation operations operator osImage path pathType
    persistentVolumeName persistentVolumeReclaimPolicy phase podCIDR podCIDRs podGroupName podIP
    podManagementPolicy podName podReplacementPolicy podUID policyName policyTypes pool preemptionPolicy
    prefix priorityClassName procMount protocol providerID provisioner pullPolicy qosClass reason
    reclaimPolicy recursiveReadOnly reference reinvocationPolicy reportingComponent reportingController
    reportingInstance resize resource resourceClaimName resourceClaimTemplateName resourceName resourceNames
    resourceVersion resources restartPolicy runtimeClassName schedule schedulerName scheme scope scopeName
    scopes searches secretName selectPolicy selector server serviceAccount serviceAccountName
    serviceName sessionAffinity sideEffects signerName status stopSignal storageClassName subPath subPathExpr
    subdomain subresource succeeded targetContainerName terminationMessagePath terminationMessagePolicy
    timeZone topologyKey topologyKeys trafficDistribution type uid unhealthyPodEvictionPolicy updateRevision
    usages values verbs version volumeAttributesClassName volumeBindingMode volumeHandle volumeLifecycleModes
    volumeMode volumeName volumesInUse whenDeleted whenScaled whenUnsatisfiable workingDir zone
    """.split()  # noqa: SIM905 - a list would take 200 lines
)
# These texts are included only in one type, because the same name means a literal value elsewhere.
TEXTS_OF_TYPES = frozenset((("Taint", "value"), ("Toleration", "value"), ("Sysctl", "value")))
MAPS = frozenset(("allocatedResourceStatuses", "labels", "matchLabels", "nodeSelector", "selector"))
# Kubernetes and Balsa define these annotations, and a diagnosis depends on them.
ANNOTATIONS = frozenset(
    (
        "balsa.dev/machine-address",
        "balsa.dev/placeholder",
        "deployment.kubernetes.io/desired-replicas",
        "deployment.kubernetes.io/max-replicas",
        "deployment.kubernetes.io/revision",
        "deployment.kubernetes.io/revision-history",
        "ingressclass.kubernetes.io/is-default-class",
        "kubectl.kubernetes.io/default-container",
        "kubectl.kubernetes.io/restartedAt",
        "kubernetes.io/ingress.class",
        "nginx.ingress.kubernetes.io/backend-protocol",
        "nginx.ingress.kubernetes.io/canary",
        "storageclass.kubernetes.io/is-default-class",
        "volume.beta.kubernetes.io/storage-class",
        "volume.kubernetes.io/selected-node",
    )
)

# A kind without a built-in schema has its metadata and these paths included. `*` stands for any item of a list, and
# a path includes everything below it.
_CONDITION = ("type", "status", "reason", "message", "lastTransitionTime", "observedGeneration")
OF_ANY_KIND = (
    "apiVersion",
    "kind",
    "status.phase",
    "status.observedGeneration",
    *(f"status.conditions.*.{name}" for name in _CONDITION),
)
OF_GROUPS = {
    # The API of a past state serves custom resources by their definitions.
    "apiextensions.k8s.io": ("spec.group", "spec.names", "spec.scope", "spec.versions", "status"),
    "metrics.k8s.io": ("timestamp", "window", "usage", "containers"),
    "gateway.networking.k8s.io": (
        *(
            f"spec.{name}"
            for name in ("controllerName", "gatewayClassName", "hostnames", "parentRefs", "from", "to")
        ),
        *(f"spec.listeners.*.{name}" for name in ("name", "hostname", "port", "protocol", "allowedRoutes")),
        *(f"spec.listeners.*.tls.{name}" for name in ("mode", "certificateRefs")),
        *(
            f"spec.rules.*.backendRefs.*.{name}"
            for name in ("group", "kind", "name", "namespace", "port", "weight")
        ),
        *(f"spec.rules.*.matches.*.{name}" for name in ("path", "method")),
        "spec.rules.*.filters.*.type",
        "status",
    ),
}
