# For each kind: `object` is created; `change` and `status` are merged into it; `subresources` has patches for further
# ones, and `posts` what is sent to them; `condition` is what the API server itself will give it.
# $NAME is its name, and $DIGIT differs between encodings.
parts:
  - &labels {app: web}
  - &selector {matchLabels: *labels}
  - &container
    name: c
    image: example.com/web:1
    ports: [{containerPort: 443}, {containerPort: 80, name: http}]
    env: [{name: B, value: b}, {name: A, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]
    resources: {limits: {cpu: 1000m, memory: 64Mi}}
    readinessProbe: {httpGet: {port: http}}
    volumeMounts: [{name: s, mountPath: /s}]
  - &volumes [{name: s, secret: {secretName: s}}, {name: e, emptyDir: {}}, {name: m, configMap: {name: m}}]
  - &template {metadata: {labels: *labels}, spec: {containers: [*container], volumes: *volumes}}
  - &job {template: {spec: {restartPolicy: Never, containers: [{name: c, image: example.com/job}]}}}
  - &condition {type: Seen, status: "True", reason: Seen, message: seen, lastTransitionTime: "2026-01-01T00:00:00Z"}
  - &conditions {conditions: [*condition]}
  - &workload
    object: {spec: {selector: *selector, template: *template}}
    change: {spec: {minReadySeconds: 3, template: {spec: {terminationGracePeriodSeconds: 5}}}}
    status: {observedGeneration: 1, conditions: [*condition]}
  - &claim {accessModes: [ReadWriteOnce], storageClassName: none, resources: {requests: {storage: 1Gi}}}
  - &target {apiVersion: apps/v1, kind: Deployment, name: web}
  - &rules {object: {rules: [{apiGroups: [""], resources: [pods], verbs: [get]}]}, change: {rules: [{apiGroups: [""], resources: [pods], verbs: [list]}]}}
  - &binding
    object: {roleRef: {kind: ClusterRole, name: view, apiGroup: rbac.authorization.k8s.io}, subjects: [{kind: User, name: a}]}
    change: {subjects: [{kind: Group, name: b}]}
  - &nothing [{apiGroups: [none.example.com], apiVersions: [v1], operations: [CREATE], resources: [nothings]}]
  - &webhook {name: a.example.com, clientConfig: {service: {namespace: default, name: none}}, sideEffects: None, admissionReviewVersions: [v1], rules: *nothing}
  - &webhooks {object: {webhooks: [*webhook]}, change: {webhooks: [{<<: *webhook, timeoutSeconds: 3}]}}
  - &devices {devices: {requests: [{name: r, exactly: {deviceClassName: c}}]}}
  - &access {resourceAttributes: {verb: get, resource: pods, namespace: $NAME}}
kinds:
  v1 Binding:
    pod: {metadata: {name: $NAME}, spec: {containers: [{name: c, image: i}]}}
    object: {target: {kind: Node, name: none}}
  v1 ConfigMap: {object: {data: {a: "1"}, binaryData: {b: AAE=}}, change: {data: {c: "2"}}}
  v1 Endpoints:
    object: {subsets: [{addresses: [{ip: 192.0.2.2}, {ip: 192.0.2.1}], ports: [{port: 80}]}]}
    change: {subsets: [{addresses: [{ip: 192.0.2.3}], ports: [{port: 80}]}]}
  v1 Event:
    object: {involvedObject: {kind: Pod, name: p, namespace: $NAME}, reason: Seen, message: seen, type: Normal, count: 1}
    change: {count: 2}
  v1 LimitRange:
    object: {spec: {limits: [{type: Container, max: {cpu: "2"}, min: {memory: 1Mi}}]}}
    change: {spec: {limits: [{type: Pod, max: {cpu: "3"}}]}}
  v1 Namespace: {object: {}, status: *conditions}
  v1 Node:
    object: {spec: {podCIDR: 10.244.$DIGIT.0/24}, status: {capacity: {cpu: "2"}}}
    change: {spec: {unschedulable: true}}
    status: *conditions
  v1 PersistentVolume:
    object: {spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, hostPath: {path: /none}}}
    change: {spec: {capacity: {storage: 2Gi}}}
    status: {phase: Available}
  v1 PersistentVolumeClaim: {object: {spec: *claim}, change: {spec: {volumeName: v}}, status: *conditions}
  v1 Pod:
    object: *template
    change: {spec: {activeDeadlineSeconds: 100}}
    status: {phase: Running, podIP: 192.0.2.1, conditions: [*condition]}
    posts: {eviction: {apiVersion: policy/v1, kind: Eviction, metadata: {name: $NAME}, deleteOptions: {dryRun: [All]}}}
    subresources:
      ephemeralcontainers: {spec: {ephemeralContainers: [{name: debug, image: example.com/debug}]}}
      resize: {spec: {containers: [{name: c, resources: {limits: {cpu: "2"}, requests: {cpu: "2"}}}]}}
  v1 PodTemplate: {object: {template: *template}, change: {template: {spec: {hostname: h}}}}
  v1 ReplicationController: {<<: *workload, object: {spec: {template: *template}}}
  v1 ResourceQuota: {object: {spec: {hard: {pods: "3"}}}, change: {spec: {hard: {cpu: 500m}}}, status: {used: {pods: "1"}}}
  v1 Secret: {object: {stringData: {a: "1"}}, change: {data: {b: AAE=}}}
  v1 Service:
    object: {spec: {clusterIP: 10.96.0.10$DIGIT, selector: *labels, ports: [{name: a, port: 443}, {name: b, port: 80}]}}
    change: {spec: {sessionAffinity: ClientIP}}
    status: *conditions
  v1 ServiceAccount:
    object: {imagePullSecrets: [{name: s}]}
    change: {automountServiceAccountToken: false}
    posts: {token: {apiVersion: authentication.k8s.io/v1, kind: TokenRequest, spec: {audiences: [a]}}}
  admissionregistration.k8s.io/v1 MutatingWebhookConfiguration: *webhooks
  admissionregistration.k8s.io/v1 ValidatingWebhookConfiguration: *webhooks
  admissionregistration.k8s.io/v1 ValidatingAdmissionPolicy:
    object: {spec: {matchConstraints: {resourceRules: *nothing}, validations: [{expression: "true"}]}}
    change: {spec: {failurePolicy: Ignore}}
    status: *conditions
  admissionregistration.k8s.io/v1 ValidatingAdmissionPolicyBinding:
    object: {spec: {policyName: none, validationActions: [Warn], matchResources: {resourceRules: *nothing}}}
    change: {spec: {validationActions: [Audit]}}
  apiextensions.k8s.io/v1 CustomResourceDefinition:
    object:
      metadata: {name: things.g$DIGIT.example.com}
      spec:
        group: g$DIGIT.example.com
        scope: Namespaced
        names: {plural: things, kind: Thing}
        versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
    change:
      spec: {versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, description: d}}}]}
    status: {storedVersions: [v1]}
    condition: Established
  apiregistration.k8s.io/v1 APIService:
    object: {metadata: {name: v1.s$DIGIT.example.com}, spec: {group: s$DIGIT.example.com, version: v1, groupPriorityMinimum: 9, versionPriority: 9}}
    change: {spec: {versionPriority: 10}}
    status: {}
  apps/v1 ControllerRevision: {object: {revision: 1, data: {a: b}}, change: {revision: 2}}
  apps/v1 DaemonSet: *workload
  apps/v1 Deployment: *workload
  apps/v1 ReplicaSet: *workload
  apps/v1 StatefulSet:
    <<: *workload
    object: {spec: {selector: *selector, template: *template, volumeClaimTemplates: [{metadata: {name: d}, spec: *claim}]}}
  authentication.k8s.io/v1 SelfSubjectReview: {object: {metadata: {name: null}}}
  authentication.k8s.io/v1 TokenReview: {object: {metadata: {name: null}, spec: {token: none}}}
  authorization.k8s.io/v1 LocalSubjectAccessReview: {object: {metadata: {name: null}, spec: {<<: *access, user: jane}}}
  authorization.k8s.io/v1 SelfSubjectAccessReview: {object: {metadata: {name: null}, spec: *access}}
  authorization.k8s.io/v1 SelfSubjectRulesReview: {object: {metadata: {name: null}, spec: {namespace: default}}}
  authorization.k8s.io/v1 SubjectAccessReview: {object: {metadata: {name: null}, spec: {<<: *access, user: "system:kube-scheduler"}}}
  autoscaling/v1 HorizontalPodAutoscaler: &autoscaler
    object: {spec: {scaleTargetRef: *target, maxReplicas: 3}}
    change: {spec: {maxReplicas: 4}}
    status: {currentReplicas: 1, desiredReplicas: 2}
  autoscaling/v2 HorizontalPodAutoscaler: *autoscaler
  batch/v1 CronJob:
    object: {spec: {schedule: 0 0 1 1 *, jobTemplate: {spec: *job}}}
    change: {spec: {suspend: true}}
    status: {lastScheduleTime: "2026-01-01T00:00:00Z"}
  batch/v1 Job: {object: {spec: *job}, change: {spec: {parallelism: 2}}, status: {active: 1, startTime: "2026-01-01T00:00:00Z"}}
  certificates.k8s.io/v1 CertificateSigningRequest:
    object: {spec: {request: $REQUEST, signerName: example.com/signer, usages: [client auth]}}
    status: *conditions
    subresources:
      approval: {status: {conditions: [{type: Approved, status: "True", reason: Fine}]}}
  coordination.k8s.io/v1 Lease: {object: {spec: {holderIdentity: a}}, change: {spec: {renewTime: "2026-01-01T00:00:00.000001Z"}}}
  discovery.k8s.io/v1 EndpointSlice:
    object: {addressType: IPv4, endpoints: [{addresses: [192.0.2.1]}], ports: [{port: 80}]}
    change: {endpoints: [{addresses: [192.0.2.2]}]}
  events.k8s.io/v1 Event:
    object:
      regarding: {kind: Pod, name: p, namespace: $NAME}
      eventTime: "2026-01-01T00:00:00.000000Z"
      reportingController: example.com/c
      reportingInstance: c-1
      action: Look
      reason: Seen
      type: Normal
    change: {series: {count: 2, lastObservedTime: "2026-01-01T00:01:00.000000Z"}}
  flowcontrol.apiserver.k8s.io/v1 FlowSchema:
    object: {spec: {priorityLevelConfiguration: {name: none}}}
    change: {spec: {matchingPrecedence: 900}}
    status: {}
    condition: Dangling
  flowcontrol.apiserver.k8s.io/v1 PriorityLevelConfiguration:
    object: {spec: {type: Limited, limited: {limitResponse: {type: Queue, queuing: {}}}}}
    change: {spec: {limited: {lendablePercent: 10}}}
    status: *conditions
  networking.k8s.io/v1 IPAddress: {object: {metadata: {name: 192.0.2.$DIGIT}, spec: {parentRef: {group: example.com, resource: things, name: t}}}}
  networking.k8s.io/v1 Ingress:
    object: {spec: {ingressClassName: none, rules: [{http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: s, port: {number: 80}}}}]}}]}}
    change: {spec: {tls: [{secretName: s}]}}
    status: {loadBalancer: {ingress: [{ip: 192.0.2.1}]}}
  networking.k8s.io/v1 IngressClass: {object: {spec: {controller: example.com/c}}, change: {spec: {parameters: {kind: Thing, name: t}}}}
  networking.k8s.io/v1 NetworkPolicy:
    object: {spec: {podSelector: *selector, ingress: [{ports: [{port: 80}]}]}}
    change: {spec: {egress: [{}]}}
  networking.k8s.io/v1 ServiceCIDR: {object: {spec: {cidrs: [10.20$DIGIT.0.0/24]}}, status: *conditions}
  node.k8s.io/v1 RuntimeClass: {object: {handler: h}, change: {overhead: {podFixed: {cpu: 10m}}}}
  policy/v1 PodDisruptionBudget: {object: {spec: {selector: *selector, minAvailable: 1}}, change: {spec: {minAvailable: 50%}}, status: *conditions}
  rbac.authorization.k8s.io/v1 ClusterRole: *rules
  rbac.authorization.k8s.io/v1 ClusterRoleBinding: *binding
  rbac.authorization.k8s.io/v1 Role: *rules
  rbac.authorization.k8s.io/v1 RoleBinding: *binding
  resource.k8s.io/v1 DeviceClass: {object: {spec: {}}, change: {spec: {selectors: [{cel: {expression: "true"}}]}}}
  resource.k8s.io/v1 ResourceClaim:
    object: {spec: *devices}
    status: {allocation: {devices: {results: [{request: r, driver: d.example.com, pool: p, device: d}]}}}
  resource.k8s.io/v1 ResourceClaimTemplate: {object: {spec: {spec: *devices}}}
  resource.k8s.io/v1 ResourceSlice:
    object: {spec: {driver: d.example.com, allNodes: true, pool: {name: p, generation: 1, resourceSliceCount: 1}}}
    change: {spec: {devices: [{name: d}]}}
  scheduling.k8s.io/v1 PriorityClass: {object: {value: 5}, change: {description: d}}
  storage.k8s.io/v1 CSIDriver: {object: {spec: {}}, change: {spec: {requiresRepublish: true}}}
  storage.k8s.io/v1 CSINode: {object: {spec: {drivers: [{name: d.example.com, nodeID: node, topologyKeys: [example.com/zone]}]}}}
  storage.k8s.io/v1 CSIStorageCapacity: {object: {storageClassName: none, capacity: 1Gi}, change: {capacity: 2Gi}}
  storage.k8s.io/v1 StorageClass: {object: {provisioner: example.com/p}, change: {allowVolumeExpansion: true}}
  storage.k8s.io/v1 VolumeAttachment:
    object: {spec: {attacher: d.example.com, nodeName: none, source: {persistentVolumeName: v}}}
    status: {attached: true}
  storage.k8s.io/v1 VolumeAttributesClass: {object: {driverName: d.example.com, parameters: {a: b}}}
