# What kube-apiserver answers. test_recorded_answers.py holds Balsa to it; `make test-peers` holds the real one to it.
#
# A row starts from its kind's sample in tests/peers/api/kinds.yaml, with `with` merged in, and creates that, unless it is
# `new`. With `merge`, `strategic` or `apply` it then sends that patch, after the patch `first`, to the subresource `via`, in the
# version `as`. With `list` it only sends that query. A `Thing` is a custom object whose spec and status have the row's `schema`.
# `answer` has the causes of a refusal, or its code and message, or what the object shows at `look` and the warnings.
# `…` stands for anything: a long explanation, a value of one of Go's types, or words that depend on the release.

v1 ConfigMap:
- apply: {data: {a: 1}}
  answer: ['500 failed to create typed patch object (/sample; /v1, Kind=ConfigMap): .data.a: expected string, got &value.valueUnstructured{Value:1}']
- apply: {metadata: {name: sample, generation: 1.5}}
  answer: ['500 failed to convert new object (/sample; /v1, Kind=ConfigMap) to proper version: unable to convert unstructured object to /v1, Kind=ConfigMap: …']
- strategic: {data: {$patch: merge}}
  answer: ['500 unknown patch type: merge in map: map[$patch:merge]']
- with: {metadata: {ownerReferences: [{apiVersion: v1, kind: K, name: a, uid: u}, {apiVersion: v1, kind: K, name: a, uid: u}]}}
  look: metadata.ownerReferences
  answer:
  - 'shows [{"apiVersion": "v1", "kind": "K", "name": "a", "uid": "u"}]'
  - '299 - ".metadata.ownerReferences contains duplicate entries…UID(s) observed: u"'
- merge: {metadata: {ownerReferences: [{apiVersion: v1, kind: K, name: a, uid: u}, {apiVersion: v1, kind: K, name: a, uid: u}]}}
  answer:
  - accepted
  - '299 - ".metadata.ownerReferences contains duplicate entries…UID(s) observed: u"'
- with: {metadata: {deletionGracePeriodSeconds: 1}}
  look: 'metadata.managedFields.0.fieldsV1.f:metadata'
  answer: [shows null]
- with: {metadata: {ownerReferences: [{apiVersion: a/b/c, kind: K}]}}
  answer:
  - 'metadata.ownerReferences.apiVersion: Invalid value: "a/b/c": version must not be empty'
  - 'metadata.ownerReferences.name: Invalid value: "": must not be empty'
  - 'metadata.ownerReferences.uid: Invalid value: "": must not be empty'
- with: {metadata: {generation: -1}}
  answer: ['metadata.generation: Invalid value: -1: must be greater than or equal to 0']
- with: {metadata: {generation: 3}}
  look: metadata.generation
  answer: [shows 3]
- merge: {metadata: {deletionTimestamp: '2026-01-01T00:00:00Z'}}
  answer: ['metadata.deletionTimestamp: …field is immutable']
- merge: {metadata: {deletionGracePeriodSeconds: 2}}
  answer: ['metadata.deletionGracePeriodSeconds: …field is immutable']
- with: {metadata: {generateName: a-}}
  merge: {metadata: {generateName: b-}}
  look: metadata.generateName
  answer: [shows "b-"]
- merge: {metadata: {name: null}}
  answer: ['400 the name of the object (sample based on URL) was undeterminable: name must be provided']
- apply: {kind: Secret}
  answer: ['400 invalid object type: /v1, Kind=Secret']
- with: {data: 1.5}
  answer: ['400 ConfigMap in version "v1" cannot be handled as a ConfigMap: json: cannot unmarshal number into Go struct field ConfigMap.data of type…']
- list: labelSelector=%3Ca
  answer: ['400 found ''<'', expected: !, identifier, or ''end of string''']
- list: 'labelSelector=a,%3D'
  answer: ['400 found ''='', expected: identifier after '',''']
- list: 'labelSelector=!,'
  answer: ['400 unable to parse requirement: found '','', expected: identifier']
- list: labelSelector=a+in+b
  answer: ['400 unable to parse requirement: found ''b'' expected: ''(''']
- list: labelSelector=a+in+(b+c)
  answer: ['400 unable to parse requirement: found ''c'', expected: '','' or '')''']
- list: labelSelector=a%3Eb
  answer: ['400 unable to parse requirement: values[0]: Invalid value: "b": for ''Gt'', ''Lt'' operators, the value must be an integer']
- list: labelSelector=a%3E-1
  answer: ['400 unable to parse requirement: values[0][a]: Invalid value: "-1": a valid label must be an empty string or consist of alphanumeric…']
- list: fieldSelector=metadata.name%3Da%5Cb
  answer: ['400 invalid field selector: invalid escape sequence: \b']
- list: fieldSelector=metadata.name%3Da%3Db
  answer: ['400 invalid field selector: unescaped character in value: 61']
- list: 'fieldSelector=b%3D1,a%5Cb%3D1'
  answer: ['400 "a\\b" is not a known field selector: only "metadata.name", "metadata.namespace"']
- merge: {data: {}, binaryData: {a: [1, 2]}}
  look: binaryData
  answer: ['data[a]: Invalid value: "a": duplicate of key present in binaryData']
- merge: {kind: [a]}
  answer: ['patch: Invalid value: …: couldn''t get version/kind; json parse error: json: cannot unmarshal array into Go struct field .kind of type string']
- with: {apiVersion: /}
  answer: [accepted]
- merge: {metadata: {generateName: a/b}}
  answer:
  - 'metadata.generateName: Invalid value: "a/b": a lowercase RFC 1123 subdomain…'
  - 'metadata.generateName: Invalid value: "a/b": may not contain ''/'''
- merge: {metadata: {uid: other}}
  answer: ['metadata.uid: Invalid value: "other": field is immutable']
- apply: {metadata: {name: sample, uid: other}}
  answer: ['metadata.uid: Invalid value: "other": field is immutable']
- strategic: {metadata: {uid: other, resourceVersion: '1'}}
  answer: ['409 Operation cannot be fulfilled on configmaps "sample": the object has been modified; please apply your changes to the latest version and try again']
- strategic: {binaryData: {b: '!'}}
  answer: ['patch: Invalid value: "map[binaryData:map[b:!]]": error decoding from json: illegal base64 data at input byte 0']
- merge: {metadata: {managedFields: []}}
  look: metadata.managedFields
  answer:
  - 'shows null'
- merge: {metadata: {managedFields: [{manager: a, apiVersion: v1, operation: Other, fieldsType: FieldsV1, fieldsV1: {"f:data": {}}}]}}
  look: metadata.managedFields.0.manager
  answer:
  - 'shows "creator"'
- merge: {metadata: {managedFields: [{manager: a, apiVersion: v1, operation: Update, fieldsV1: {"f:data": {}}}]}}
  look: metadata.managedFields.0.manager
  answer:
  - 'shows "creator"'
- merge: {metadata: {managedFields: [{manager: a, apiVersion: v1, operation: Update, fieldsType: FieldsV1, fieldsV1: {"k:x": {}}}]}}
  look: metadata.managedFields.0.manager
  answer:
  - 'shows "creator"'
- merge: {z: 1, metadata: {z: 1, b: 1, ownerReferences: [{apiVersion: v1, kind: K, name: a, uid: u, z: 1, b: 1}]}, b: 1}
  answer:
  - 'accepted'
  - '299 - "unknown field \"b\""'
  - '299 - "unknown field \"metadata.b\""'
  - '299 - "unknown field \"metadata.ownerReferences[0].b\""'
  - '299 - "unknown field \"metadata.ownerReferences[0].z\""'
  - '299 - "unknown field \"metadata.z\""'
  - '299 - "unknown field \"z\""'
- strategic: {z: 1, metadata: {z: 1}, b: 1}
  answer:
  - 'accepted'
  - '299 - "unknown field \"b\""'
  - '299 - "unknown field \"metadata.z\""'
  - '299 - "unknown field \"z\""'

v1 Pod:
- via: status
  merge: {status: {podIP: '::1', podIPs: [{ip: '::1'}, {ip: x}]}}
  answer:
  - 'status.podIPs[1]: Invalid value: "x": …'
  - 'status.podIPs: Internal error: failed to check for dual stack with error:invalid IP[1]: x'
  - 'status.podIPs: Invalid value: …: may specify no more than one IP for each IP family'
- via: ephemeralcontainers
  first: {spec: {ephemeralContainers: [{name: e, image: i}]}}
  merge: {spec: {ephemeralContainers: [{name: e, image: i, resources: {limits: {}}}]}}
  answer: ['spec.ephemeralContainers[0].resources: Forbidden: …']
- list: fieldSelector=spec.host=a
  answer: [accepted]
- with: {metadata: {annotations: {kubernetes.io/config.mirror: a}}, spec: {serviceAccountName: a}}
  answer: ['403 pods "sample" is forbidden: a mirror pod may not reference service accounts']
- via: ephemeralcontainers
  merge: {spec: {ephemeralContainers: [{name: e, image: i, lifecycle: {stopSignal: SIGHUP}}]}}
  answer: [accepted]
- with: {spec: {volumes: [{name: s, configMap: {name: m}, cephfs: {}, downwardAPI: {}, emptyDir: {}}]}}
  answer:
  - 'spec.containers[0].volumeMounts[0].name: Not found: "s"'
  - 'spec.volumes[0].cephFS: Forbidden: may not specify more than 1 volume type'
  - 'spec.volumes[0].configMap: Forbidden: may not specify more than 1 volume type'
  - 'spec.volumes[0].downwarAPI: Forbidden: may not specify more than 1 volume type'
- with: {spec: {volumes: [{name: s, gcePersistentDisk: {}}]}}
  answer:
  - 'spec.containers[0].volumeMounts[0].name: Not found: "s"'
  - 'spec.volumes[0].persistentDisk.pdName: Required value'
- with: {spec: {volumes: [{name: s, hostPath: {type: Other}}]}}
  answer:
  - 'spec.containers[0].volumeMounts[0].name: Not found: "s"'
  - 'spec.volumes[0].hostPath.path: Required value'
- with: {spec: {volumes: [{name: s, downwardAPI: {items: [{path: a}]}}]}}
  answer:
  - 'spec.containers[0].volumeMounts[0].name: Not found: "s"'
  - 'spec.volumes[0].downwardAPI: Required value: one of fieldRef and resourceFieldRef is required'
- with: {spec: {volumes: [{name: s, projected: {sources: [{secret: {}, serviceAccountToken: {}}]}}]}}
  answer:
  - 'spec.containers[0].volumeMounts[0].name: Not found: "s"'
  - 'spec.volumes[0].projected.path: Required value'
  - 'spec.volumes[0].projected.sources[0].secret.name: Required value'
  - 'spec.volumes[0].projected.sources[0]: Forbidden: may not specify more than 1 volume type per source'
- with: {spec: {volumes: [{name: s, csi: {driver: d, nodePublishSecretRef: {name: A}}}]}}
  answer:
  - 'spec.containers[0].volumeMounts[0].name: Not found: "s"'
  - 'spec.volumes[0].csi.name: Invalid value: "A": a lowercase RFC 1123 subdomain…'
- with: {spec: {volumes: [{name: s, iscsi: {targetPortal: $64, iqn: eui.0123456789abcdef, initiatorName: eui.0123456789abcdef}}]}}
  answer:
  - 'spec.containers[0].volumeMounts[0].name: Not found: "s"'
  - 'spec.volumes[0].name: Invalid value: "s": Total length of <volume name>:<iscsi.targetPortal> must be under 64 characters if…'
- with: {spec: {containers: [{name: c, image: i, volumeMounts: [{name: s, mountPath: /s, recursiveReadOnly: Enabled}]}]}}
  answer: ['spec.containers[0].volumeMounts.recursiveReadOnly: Forbidden: may only be specified when readOnly is true']
- with: {spec: {containers: [{image: i}, {image: i}]}}
  answer:
  - 'spec.containers[0].name: Required value'
  - 'spec.containers[1].name: Duplicate value: ""'
  - 'spec.containers[1].name: Required value'
- with: {spec: {containers: [{name: c, image: i, resources: {claims: [{name: a, request: r}, {name: a}, {}]}}]}}
  answer:
  - 'spec.containers[0].resources.claims[0]: Not found: "a": must be one of the names in pod.spec.resourceClaims which is empty'
  - 'spec.containers[0].resources.claims[1]: Duplicate value: "a"'
  - 'spec.containers[0].resources.claims[1]: Not found: "a": must be one of the names in pod.spec.resourceClaims which is empty'
  - 'spec.containers[0].resources.claims[2]: Required value'
- with: {spec: {containers: [{name: c, image: i, envFrom: [{secretRef: {name: a-}}]}]}}
  answer: [accepted]
- with: {spec: {containers: [{name: c, image: i, lifecycle: {}}]}}
  look: spec.containers.0.lifecycle
  answer: ['shows {}']
- with: {spec: {containers: [{name: c, image: i, env: [{name: A, valueFrom: {fileKeyRef: {volumeName: e, path: a, key: A}}}]}]}}
  look: spec.containers.0.env.0.valueFrom.fileKeyRef.optional
  answer: [shows false]
- with: {spec: {topologySpreadConstraints: [{maxSkew: 1, topologyKey: a b, whenUnsatisfiable: DoNotSchedule, labelSelector: {}}]}}
  answer: [accepted]
- with: {spec: {topologySpreadConstraints: [{maxSkew: 1, topologyKey: a}, {maxSkew: 1, topologyKey: a}]}}
  answer:
  - 'spec.topologySpreadConstraints[0].whenUnsatisfiable: Unsupported value: "": supported values: "DoNotSchedule", "ScheduleAnyway"'
  - 'spec.topologySpreadConstraints[0].{topologyKey, whenUnsatisfiable}: Duplicate value: "{a, }"'
  - 'spec.topologySpreadConstraints[1].whenUnsatisfiable: Unsupported value: "": supported values: "DoNotSchedule", "ScheduleAnyway"'
- with: {spec: {affinity: {podAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{}]}}}}
  answer:
  - 'spec.affinity.podAffinity.requiredDuringSchedulingIgnoredDuringExecution[0].topologyKey: Invalid value: "": name part must be non-empty'
  - 'spec.affinity.podAffinity.requiredDuringSchedulingIgnoredDuringExecution[0].topologyKey: Invalid value: "": name part must consist of…'
  - 'spec.affinity.podAffinity.requiredDuringSchedulingIgnoredDuringExecution[0].topologyKey: Required value: can not be empty'
- with: {spec: {os: {name: windows}, hostUsers: false, shareProcessNamespace: false}}
  answer:
  - 'spec.hostUsers: Forbidden: cannot be set for a windows pod'
  - 'spec.shareProcessNamespace: Forbidden: cannot be set for a windows pod'
- with: {spec: {securityContext: {fsGroupChangePolicy: '', appArmorProfile: {type: Other, localhostProfile: a}}}}
  answer:
  - 'spec.securityContext.appArmorProfile.type: Unsupported value: "Other": supported values: "Localhost", "RuntimeDefault", "Unconfined"'
  - 'spec.securityContext.fsGroupChangePolicy: Unsupported value: "": supported values: "Always", "OnRootMismatch"'
- with: {spec: {imagePullSecrets: [{}]}}
  look: 'metadata.managedFields.0.fieldsV1.f:spec.f:imagePullSecrets'
  answer:
  - 'shows {".": {}, "k:{\"name\":\"\"}": {}}'
  - '299 - "spec.imagePullSecrets[0].name: invalid empty name \"\""'
- merge: {metadata: {annotations: {container.apparmor.security.beta.kubernetes.io/c: unconfined}}}
  answer: ['metadata.annotations[container.apparmor.security.beta.kubernetes.io/c]: Forbidden: may not add AppArmor annotations']
- merge: {metadata: {annotations: {controller.kubernetes.io/pod-deletion-cost: a}}}
  answer: ['metadata.annotations[controller.kubernetes.io/pod-deletion-cost]: Invalid value: "a": must be a 32bit integer']
- merge: {spec: {activeDeadlineSeconds: -1, hostname: h}}
  answer:
  - 'spec.activeDeadlineSeconds: Invalid value: -1: must be between 0 and 2147483647, inclusive'
  - 'spec.activeDeadlineSeconds: Invalid value: -1: must be between 1 and 2147483647, inclusive'
- via: status
  merge: {status: {qosClass: BestEffort, observedGeneration: -1, nominatedNodeName: A}}
  answer:
  - 'status.nominatedNodeName: Invalid value: "A": a lowercase RFC 1123 subdomain…'
  - 'status.observedGeneration: Invalid value: -1: must be a non-negative integer'
  - 'status.qosClass: …field is immutable'
- via: status
  merge: {status: {conditions: [{type: a b, status: 'True', observedGeneration: -1}]}}
  answer:
  - 'status.conditions[0].Type: Invalid value: "a b": name part must consist of…'
  - 'status.conditions[0].observedGeneration: Invalid value: -1: must be a non-negative integer'
- via: status
  merge: {status: {podIPs: [{ip: 192.0.2.1}, {ip: 192.0.2.2}], hostIPs: [{ip: 192.0.2.1}]}}
  answer:
  - 'status.hostIPs[0].ip: Invalid value: "192.0.2.1": must be equal to `hostIP`'
  - 'status.podIPs: Invalid value: …: may specify no more than one IP for each IP family'
- via: status
  merge: {status: {resourceClaimStatuses: [{name: a}], extendedResourceClaimStatus: {requestMappings: [{containerName: c, requestName: r}]}}}
  answer:
  - 'status.extendedResourceClaimStatus.requestMappings[0].resourceName: Invalid value: "": must match the extended resource name of an entry in…'
  - 'status.extendedResourceClaimStatus.resourceClaimName: Required value'
  - 'status.resourceClaimStatuses[0].name: Invalid value: "a": must match the name of an entry in `spec.resourceClaims`'
- via: status
  merge: {status: {containerStatuses: [{name: c, user: {linux: {uid: -1}}, allocatedResourcesStatus: [{name: a, resources: [{resourceID: a}]}]}]}}
  answer:
  - 'status.containerStatuses[0].allocatedResourcesStatus[0].name: Invalid value: "a": must match one of the container''s resource requests'
  - 'status.containerStatuses[0].allocatedResourcesStatus[0].resources[0].health: Unsupported value: "": supported values: "Healthy",…'
  - 'status.containerStatuses[0].user.linux.uid: Invalid value: -1: must be between 0 and 2147483647, inclusive'
- via: status
  merge: {metadata: {annotations: {kubernetes.io/config.mirror: a}}}
  answer:
  - 'metadata.annotations[kubernetes.io/config.mirror]: Forbidden: may not add mirror pod annotation'
  - 'metadata.annotations[kubernetes.io/config.mirror]: Invalid value: "a": must set spec.nodeName if mirror pod annotation is set'
- with: {spec: {resources: {}, containers: [{name: c, image: i, resources: {limits: {cpu: 1, memory: 1Gi}}}]}}
  look: status.qosClass
  answer: [shows "BestEffort"]
- merge: {spec: {schedulingGates: [{name: a}, {name: a}]}}
  answer:
  - 'spec.schedulingGates[1].name: Forbidden: only deletion is allowed, but found new scheduling gate ''a'''
  - 'spec.schedulingGates[1]: Duplicate value: "a"'
- with: {spec: {os: {name: windows}}}
  merge: {spec: {containers: [{name: c, image: i, resources: {requests: {/a: 1}}}]}}
  via: resize
  answer: ['[]: Forbidden: windows pods cannot be resized']
- merge: {metadata: {generateName: A_}}
  via: status
  answer: [accepted]
- with: {spec: {volumes: [{name: a, emptyDir: {}}], containers: [{name: c, image: i, volumeMounts: [{name: a, mountPath: /a}, {name: a, mountPath: /b}], volumeDevices: [{name: d, devicePath: /a}]}]}}
  answer:
  - 'spec.containers[0].volumeDevices[0].name: Not found: "d"'
  - 'spec.containers[0].volumeMounts[0].mountPath: Invalid value: "/a": must not already exist as a path in volumeDevices'
- with: {spec: {containers: [{name: c, image: $64$64$64$64}]}}
  look: spec.containers.0.imagePullPolicy
  answer: [shows "IfNotPresent"]
- with: {spec: {containers: [{name: c, image: i, volumeMounts: [{name: m, mountPath: /a}], volumeDevices: [{name: d, devicePath: /a}, {name: d, devicePath: /b}]}]}}
  answer:
  - 'spec.containers[0].volumeDevices[0].devicePath: Invalid value: "/a": must not already exist as a path in volumeMounts'
  - 'spec.containers[0].volumeDevices[0].name: Not found: "d"'
  - 'spec.containers[0].volumeDevices[1].name: Invalid value: "d": must be unique'
  - 'spec.containers[0].volumeDevices[1].name: Not found: "d"'
- new: true
  apply: {spec: {imagePullSecrets: [{name: null}], containers: [{name: c, image: i}]}}
  look: spec.imagePullSecrets
  answer:
  - 'shows [{}]'
  - '299 - "spec.imagePullSecrets[0].name: invalid empty name \"\""'
- with: {spec: {overhead: {}}}
  answer: ['403 pods "sample" is forbidden: pod rejected: Pod Overhead set without corresponding RuntimeClass defined Overhead']
- new: true
  apply: {spec: {overhead: {}, containers: [{name: c, image: i}]}}
  answer: ['403 pods "sample" is forbidden: pod rejected: Pod Overhead set without corresponding RuntimeClass defined Overhead']
- merge: {spec: {overhead: {}}}
  look: spec.overhead
  answer: ['shows null']
- via: ephemeralcontainers
  merge: {spec: {ephemeralContainers: [{name: d, image: i, ports: [], resizePolicy: [], resources: {limits: {}}}]}}
  answer:
  - 'spec.ephemeralContainers[0].ports: Forbidden: cannot be set for an Ephemeral Container'
  - 'spec.ephemeralContainers[0].resizePolicy: Forbidden: cannot be set for an Ephemeral Container'
  - 'spec.ephemeralContainers[0].resources: Forbidden: cannot be set for an Ephemeral Container'
- via: ephemeralcontainers
  strategic: {spec: {ephemeralContainers: [{name: d, image: i, env: [], resources: {}}]}}
  answer: [accepted]
- via: status
  strategic: {metadata: {uid: other}, status: {message: m}}
  answer: ['metadata.uid: Invalid value: "other": field is immutable']
- with: {spec: {serviceAccountName: a/b}}
  answer:
  - '403 pods "sample" is forbidden: error looking up service account recorded/a/b: invalid resource name "a/b": [may not contain ''/'']'

v1 PodTemplate:
- with: {template: {spec: {volumes: [{name: s, image: {}}]}}}
  answer: [accepted]
- with: {template: {spec: {preemptionPolicy: '', runtimeClassName: ''}}}
  answer:
  - 'template.spec.preemptionPolicy: Required value'
  - 'template.spec.runtimeClassName: Invalid value: "": a lowercase RFC 1123 subdomain…'
- new: true
  first: {template: {spec: {imagePullSecrets: [{name: null}], containers: [{name: c, image: i}]}}}
  apply: {template: {spec: {imagePullSecrets: [{name: null}], containers: [{name: c, image: i}]}}}
  look: template.spec.imagePullSecrets
  answer:
  - 'shows [{}, {}]'
  - '299 - "template.spec.imagePullSecrets[1].name: duplicate name \"\""'
  - '299 - "template.spec.imagePullSecrets[0].name: invalid empty name \"\""'
  - '299 - "template.spec.imagePullSecrets[1].name: invalid empty name \"\""'
- new: true
  apply: {template: {spec: {imagePullSecrets: [{name: null}], containers: [{name: c, image: i, ports: [{containerPort: 1, protocol: null}]}]}}}
  look: 'metadata.managedFields.0.fieldsV1.f:template.f:spec'
  answer:
  - 'shows {"f:containers": {"k:{\"name\":\"c\"}": {".": {}, "f:image": {}, "f:name": {}, "f:ports": {"k:{\"containerPort\":1,\"protocol\":null}": {".": {}, "f:containerPort": {}, "f:protocol": {}}}}}, "f:imagePullSecrets": {"k:{\"name\":null}": {}}}'
  - '299 - "template.spec.imagePullSecrets[0].name: invalid empty name \"\""'
- new: true
  apply: {template: {spec: {containers: [{name: c, image: i, env: [{name: null}], volumeMounts: [{mountPath: null}]}]}}}
  answer:
  - 'template.spec.containers[0].env[0].name: Required value'
  - 'template.spec.containers[0].volumeMounts[0].mountPath: Required value'
  - 'template.spec.containers[0].volumeMounts[0].name: Not found: ""'
  - 'template.spec.containers[0].volumeMounts[0].name: Required value'
- new: true
  apply: {template: {metadata: {labels: {a: null}, annotations: null}, spec: {nodeSelector: {a: null}, volumes: null, containers: [{name: c, image: i, args: [null], env: [{name: A, value: null}], resources: {limits: {cpu: null}}}]}}}
  look: template
  answer: ['shows {"metadata": {"labels": {"a": ""}}, "spec": {"containers": [{"args": [""], "env": [{"name": "A"}], "image": "i", "imagePullPolicy": "Always", "name": "c", "resources": {"limits": {"cpu": "0"}}, "terminationMessagePath": "/dev/termination-log", "terminationMessagePolicy": "File"}], "dnsPolicy": "ClusterFirst", "nodeSelector": {"a": ""}, "restartPolicy": "Always", "schedulerName": "default-scheduler", "securityContext": {}, "terminationGracePeriodSeconds": 30}}']
- with: {template: {spec: {imagePullSecrets: [{name: a}]}}}
  strategic: {template: {spec: {imagePullSecrets: [{name: null}]}}}
  look: template.spec.imagePullSecrets
  answer:
  - 'shows [{}, {"name": "a"}]'
  - '299 - "template.spec.imagePullSecrets[0].name: invalid empty name \"\""'
- strategic: {template: {spec: {imagePullSecrets: [{name: null}]}}}
  look: template.spec.imagePullSecrets
  answer:
  - 'shows [{}]'
  - '299 - "template.spec.imagePullSecrets[0].name: invalid empty name \"\""'
- strategic: {template: {spec: {$setElementOrder/imagePullSecrets: [{name: null}], imagePullSecrets: [{name: null}]}}}
  look: template.spec.imagePullSecrets
  answer:
  - 'shows [{}]'
  - '299 - "template.spec.imagePullSecrets[0].name: invalid empty name \"\""'
- strategic: {template: {spec: {containers: [{name: d, image: i, resources: {limits: {cpu: null}}}]}}}
  look: template.spec.containers.0.resources
  answer: ['shows {"limits": {"cpu": "0"}}']
- strategic: {template: {spec: {containers: [{name: d, image: i, $retainKeys: [name, image], env: [{name: A, $patch: delete}]}]}}}
  look: template.spec.containers.0.env
  answer:
  - 'shows [{"name": "A"}]'
  - '299 - "unknown field \"template.spec.containers[0].$retainKeys\""'
  - '299 - "unknown field \"template.spec.containers[0].env[0].$patch\""'
- strategic: {template: {spec: {volumes: [{name: v, $retainKeys: [name, emptyDir], emptyDir: {}}]}}}
  look: template.spec.volumes.0
  answer:
  - 'shows {"emptyDir": {}, "name": "v"}'
  - '299 - "unknown field \"template.spec.volumes[0].$retainKeys\""'
- with: {template: {spec: {containers: [{name: c, image: i, env: [{name: A, value: '1'}, {name: A, value: '2'}]}]}}}
  apply: {template: {spec: {containers: [{name: c, env: [{name: B}]}]}}}
  look: template.spec.containers.0.env
  answer:
  - 'shows [{"name": "A", "value": "1"}, {"name": "A", "value": "2"}, {"name": "B"}]'
  - '299 - "template.spec.containers[0].env[1]: hides previous definition of \"A\", which may be dropped when using apply"'
- with: {template: {spec: {containers: [{name: c, image: i, env: [{name: A, value: '1'}, {name: A, value: '2'}]}]}}}
  apply: {template: {spec: {containers: [{name: c, env: [{name: A, value: '2'}]}]}}}
  answer: ['409 Apply failed with 1 conflict: conflict with "creator" using v1: .template.spec.containers[name="c"].env[name="A"]']
- with: {template: {spec: {containers: [{name: c, image: i, env: [{name: A, value: '1'}, {name: A, value: '2'}]}]}}}
  look: 'metadata.managedFields.0.fieldsV1.f:template.f:spec.f:containers.k:{"name":"c"}.f:env'
  answer:
  - 'shows {".": {}, "k:{\"name\":\"A\"}": {}}'
  - '299 - "template.spec.containers[0].env[1]: hides previous definition of \"A\", which may be dropped when using apply"'
- with: {template: {spec: {containers: [{name: c, image: i, env: [{name: A, value: '1'}]}]}}}
  merge: {template: {spec: {containers: [{name: c, image: i, env: [{name: A, value: '1'}, {name: A, value: '2'}]}]}}}
  look: metadata.managedFields.1.fieldsV1
  answer:
  - 'shows {"f:template": {"f:spec": {"f:containers": {"k:{\"name\":\"c\"}": {"f:env": {"k:{\"name\":\"A\"}": {}}}}}}}'
  - '299 - "template.spec.containers[0].env[1]: hides previous definition of \"A\", which may be dropped when using apply"'
- with: {template: {spec: {containers: [{name: c, image: i, env: [{name: A, value: '1'}, {name: A, value: '2'}]}]}}}
  merge: {template: {spec: {containers: [{name: c, image: i, env: [{name: A, value: '2'}]}]}}}
  look: metadata.managedFields.1.fieldsV1
  answer: ['shows {"f:template": {"f:spec": {"f:containers": {"k:{\"name\":\"c\"}": {"f:env": {"k:{\"name\":\"A\"}": {".": {}, "f:name": {}, "f:value": {}}}}}}}}']
- with: {template: {spec: {containers: [{name: c, image: i, env: [{name: A}, {name: X}, {name: B}]}]}}}
  apply: {template: {spec: {containers: [{name: c, env: [{name: B}, {name: A}]}]}}}
  look: template.spec.containers.0.env
  answer: ['shows [{"name": "X"}, {"name": "B"}, {"name": "A"}]']
- strategic: {template: {spec: {hostname: 1}}}
  answer: ['patch: Invalid value: "map[template:map[spec:map[hostname:1]]]": cannot convert int64 to string']
- strategic: {template: {spec: {hostname: true}}}
  answer: ['patch: Invalid value: "map[template:map[spec:map[hostname:true]]]": unrecognized type: string']
- strategic: {template: {spec: {affinity: 1.5}}}
  answer: ['patch: Invalid value: "map[template:map[spec:map[affinity:1.5]]]": cannot restore struct from: float64']
- strategic: {template: {spec: {priority: a}}}
  answer: ['patch: Invalid value: "map[template:map[spec:map[priority:a]]]": unrecognized type: int32']
- strategic: {template: {spec: {priority: 1.5}}}
  answer: ['patch: Invalid value: "map[template:map[spec:map[priority:1.5]]]": cannot convert float64 to int32']
- strategic: {template: {spec: {hostPID: 'true'}}}
  answer: ['patch: Invalid value: "map[template:map[spec:map[hostPID:true]]]": unrecognized type: bool']
- strategic: {template: {spec: {nodeSelector: [a]}}}
  answer: ['patch: Invalid value: "map[template:map[spec:map[nodeSelector:[a]]]]": cannot restore map from slice']
- strategic: {template: {spec: {tolerations: {a: b}}}}
  answer: ['patch: Invalid value: "map[template:map[spec:map[tolerations:map[a:b]]]]": cannot restore slice from map']
- strategic: {template: {spec: {affinity: a}}}
  answer: ['patch: Invalid value: "map[template:map[spec:map[affinity:a]]]": cannot restore struct from: string']
- strategic: {template: {spec: {priority: 2.0}}}
  look: template.spec.priority
  answer: ['shows 2']
- apply: {template: {spec: {priority: 2.0}}}
  look: template.spec.priority
  answer: ['shows 2']
- with: {template: {spec: {ephemeralContainers: [{name: e, image: i, ports: []}]}}}
  answer:
  - 'template.spec.ephemeralContainers: Forbidden: ephemeral containers not allowed in pod template'
  - 'template.spec.ephemeralContainers[0].ports: Forbidden: cannot be set for an Ephemeral Container'
- with: {template: {spec: {containers: [{name: c, image: i, env: [{name: a}, {name: b}, {name: a}]}]}}}
  strategic: {template: {spec: {containers: [{name: c, env: [{name: c}]}]}}}
  look: template.spec.containers.0.env
  answer:
  - 'shows [{"name": "c"}, {"name": "a"}, {"name": "a"}, {"name": "b"}]'
  - '299 - "template.spec.containers[0].env[2]: hides previous definition of \"a\", which may be dropped when using apply"'

v1 Service:
- with: {spec: {clusterIP: None, clusterIPs: [None, a]}}
  answer:
  - 'spec.clusterIPs: Invalid value: …: ''None'' must be the first and only value'
  - 'spec.clusterIPs[1]: Invalid value: "a": must be a valid IP address…'
- with: {spec: {clusterIP: null, clusterIPs: [10.96.0.77]}}
  answer: ['spec.clusterIPs: Invalid value: …: must be empty when `clusterIP` is not specified']
- with: {spec: {clusterIP: null, internalTrafficPolicy: '', trafficDistribution: '', ports: [{port: 80, appProtocol: ''}]}}
  answer:
  - 'spec.internalTrafficPolicy: Unsupported value: "": supported values: "Cluster", "Local"'
  - 'spec.ports[0].appProtocol: Invalid value: "": name part must be non-empty'
  - 'spec.ports[0].appProtocol: Invalid value: "": name part must consist of…'
  - 'spec.trafficDistribution: Unsupported value: "": supported values: "PreferClose", "PreferSameZone", "PreferSameNode"'
- with: {spec: {clusterIP: null, type: NodePort, ports: [{name: a, port: 80, nodePort: 30007}]}}
  merge: {spec: {ports: [{name: a, port: 81}]}}
  look: spec.ports.0.nodePort
  answer: [shows 30007]
- with: {spec: {clusterIP: null}}
  merge: {metadata: {annotations: {service.beta.kubernetes.io/load-balancer-source-ranges: 192.0.2.0/24}}}
  answer: ['metadata.annotations[service.beta.kubernetes.io/load-balancer-source-ranges]: Forbidden: may only be used when `type` is ''LoadBalancer''']
- with: {spec: {clusterIP: null, externalName: a}}
  via: status
  merge: {}
  answer: [accepted]
- with: {spec: {loadBalancerIP: '::ffff:192.0.2.1'}}
  answer:
  - accepted
  - '299 - "spec.loadBalancerIP: non-standard IP address \"::ffff:192.0.2.1\" will be considered invalid in a future Kubernetes release: use \"192.0.2.1\""'
- with: {spec: {loadBalancerIP: 192.0.2.01}}
  answer:
  - accepted
  - '299 - "spec.loadBalancerIP: non-standard IP address \"192.0.2.01\" will be considered invalid in a future Kubernetes release: use \"192.0.2.1\""'
- with: {spec: {externalIPs: [192.0.2.1]}}
  merge: {spec: {externalIPs: null}}
  look: spec.externalTrafficPolicy
  answer: [shows null]
- merge: {metadata: {generateName: A_}}
  answer: [accepted]
- merge: {metadata: {generateName: ..}}
  answer: [accepted]
- with: {spec: {sessionAffinity: a, ipFamilies: [a]}}
  answer:
  - 'spec.ipFamilies[0]: Unsupported value: "a": supported values: "IPv4", "IPv6"'
- with: {spec: {sessionAffinity: a, ipFamilies: [IPv4, IPv6]}}
  answer:
  - 'spec.ipFamilyPolicy: Invalid value: "SingleStack": must be ''RequireDualStack'' or ''PreferDualStack'' when multiple IP families are specified'
- merge: {spec: {clusterIP: a, clusterIPs: [a]}}
  answer:
  - 'spec.clusterIPs[0]: Invalid value: "a": must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)'

v1 ServiceAccount:
- with: {secrets: [{name: a, kind: Pod}]}
  look: secrets
  answer: ['shows [{"name": "a"}]']
- with: {metadata: {annotations: {kubernetes.io/enforce-mountable-secrets: 'true'}}}
  merge: {metadata: {labels: {a: b}}}
  answer: [accepted]
- apply: {secrets: [{namespace: a}]}
  answer: ['…00 …omits …key field…']

v1 Endpoints:
- with: {subsets: [{addresses: [{ip: a}, {ip: 0.0.0.0}]}]}
  answer:
  - 'subsets[0].addresses[0].ip: Invalid value: "a": must be a valid IP address'
  - 'subsets[0].addresses[0].ip: Invalid value: "a": must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)'
  - 'subsets[0].addresses[1].ip: Invalid value: "0.0.0.0": may not be unspecified (0.0.0.0)'
- with: {subsets: [{notReadyAddresses: [{ip: '2001:DB8:0::1'}]}]}
  answer:
  - accepted
  - 299 - "v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice"
  - '299 - "subsets[0].notReadyAddresses[0].ip: IPv6 address \"2001:DB8:0::1\" should be in RFC 5952 canonical format (\"2001:db8::1\")"'

discovery.k8s.io/v1 EndpointSlice:
- with: {endpoints: [{addresses: [192.0.2.1], deprecatedTopology: {a: b}}]}
  look: endpoints.0.deprecatedTopology
  answer: [shows null]
- with: {addressType: FQDN, endpoints: null}
  answer:
  - accepted
  - '299 - "spec.addressType: FQDN endpoints are deprecated"'
- with: {ports: [{protocol: ''}]}
  answer: ['ports[0].protocol: Unsupported value: "": supported values: "SCTP", "TCP", "UDP"']
- merge: {endpoints: [{addresses: [192.0.2.1], deprecatedTopology: {a: b}}]}
  look: metadata.generation
  answer: [shows 2]
- with: {ports: []}
  merge: {ports: null}
  look: metadata.generation
  answer: [shows 1]

v1 Event:
- with: {eventTime: '2026-01-01T00:00:00Z'}
  answer: ['400 Event in version "v1" cannot be handled as a Event: parsing time "2026-01-01T00:00:00Z" as "2006-01-02T15:04:05.000000Z07:00": cannot…']
- with: {eventTime: '2026-01-01T00:00:00.000000Z', type: Other, reportingInstance: a, action: a, reportingComponent: a}
  answer: [accepted]

events.k8s.io/v1 Event:
- with: {metadata: {name: A}, type: Other, deprecatedCount: 1, series: {count: 1}}
  answer:
  - 'count: Invalid value: "": needs to be unset'
  - 'metadata.name: Invalid value: "A": a lowercase RFC 1123 subdomain…'
  - 'series.count: Invalid value: "": should be at least 2'
  - 'series.lastObservedTime: Required value'
  - 'type: Invalid value: "": has invalid value: Other'
- with: {eventTime: null}
  answer: ['eventTime: Required value']
- merge: {note: a, reportingController: a}
  answer:
  - 'message: …field is immutable'
  - 'reportingController: …field is immutable'

v1 Namespace:
- with: {spec: {finalizers: [orphan]}}
  answer: [accepted]

v1 Node:
- with: {spec: {podCIDR: 'fd00::/64', podCIDRs: ['fd00::/64', x]}}
  answer:
  - 'spec.podCIDRs[1]: Invalid value: "x": …'
  - 'spec.podCIDRs: Internal error: invalid PodCIDRs. …invalid CIDR[1]: <nil> (invalid CIDR address: x)'
  - 'spec.podCIDRs: Invalid value: …: may specify no more than one CIDR for each IP family'
- with: {spec: {externalID: a}}
  merge: {metadata: {labels: {a: b}}}
  answer:
  - accepted
  - '299 - "spec.externalID: this field is deprecated, and is unused by Kubernetes"'
- with: {metadata: {namespace: a}}
  look: metadata.namespace
  answer: [shows null]
- with: {spec: {taints: [{key: a}]}, status: {capacity: {pods: 1500m}, nodeInfo: {swap: {capacity: 0}}}}
  answer:
  - 'metadata.nodeSwapStatus.capacity: Invalid value: 0: must be greater than zero'
  - 'metadata.taints[0].effect: Required value'
  - 'status.allocatable.pods: Invalid value: "1500m": must be an integer'
  - 'status.capacity.pods: Invalid value: "1500m": must be an integer'
- with: {spec: {configSource: {}}}
  look: spec.configSource
  answer: [shows null]
- merge: {spec: {externalID: a}}
  answer: ['spec.externalID: Forbidden: may not be updated']
- via: status
  merge: {status: {capacity: {cpu: '-1'}, addresses: [{type: Hostname, address: a}, {type: Hostname, address: a}]}}
  answer:
  - 'status.addresses[1]: Duplicate value: …'
  - 'status.capacity.cpu: Invalid value: "-1": must be greater than or equal to 0'
- with: {status: {config: {error: a}}}
  look: status.config
  answer: [shows null]
- merge: {status: {config: {error: a}}}
  via: status
  look: status.config
  answer: [shows null]

v1 PersistentVolume:
- list: fieldSelector=metadata.namespace%3Da
  answer: [accepted]
- with: {spec: {cephfs: {}, flexVolume: {}, capacity: {storage: '-1'}, volumeMode: ''}}
  answer:
  - 'spec.capacity[storage]: Invalid value: "-1": must be greater than zero'
  - 'spec.capacity[storage]: Invalid value: -1: must be a valid resource quantity'
  - 'spec.cephFS: Forbidden: may not specify more than 1 volume type'
  - 'spec.flexVolume.driver: Required value'
  - 'spec.volumeMode: Unsupported value: "": supported values: "Block", "Filesystem"'
- with: {spec: {nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: beta.kubernetes.io/os, operator: Exists}]}]}}}}
  merge: {spec: {nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/os, operator: Exists}]}]}}}}
  answer: [accepted]
- via: status
  merge: {status: {lastPhaseTransitionTime: "2020-01-01T00:00:00Z"}}
  look: metadata.managedFields.-1.fieldsV1
  answer:
  - 'shows {"f:status": {"f:lastPhaseTransitionTime": {}}}'
- via: status
  merge: {status: {phase: Failed}}
  look: metadata.managedFields.-1.fieldsV1
  answer:
  - 'shows {"f:status": {"f:phase": {}}}'

v1 PersistentVolumeClaim:
- merge: {metadata: {annotations: {volume.beta.kubernetes.io/storage-class: a}}}
  answer: ['metadata.annotations.volume.beta.kubernetes.io/storage-class: …field is immutable']
- via: status
  merge: {status: {capacity: {storage: '-1'}, allocatedResources: {cpu: '1'}, allocatedResourceStatuses: {storage: Other}}}
  answer:
  - 'status.allocatedResourceStatuses: Unsupported value: "storage": supported values: "ControllerResizeInProgress",…'
  - 'status.allocatedResources: Unsupported value: "cpu": supported values: "storage"'
  - 'status.capacity[storage]: Invalid value: -1: must be a valid resource quantity'

v1 ResourceQuota:
- with: {spec: {hard: {cpu: ' 1'}}}
  look: spec.hard.cpu
  answer: [shows "1"]
- with: {spec: {hard: {hugepages-2Mi: 2Mi}, scopes: [Terminating]}}
  answer: ['spec.scopes: Invalid value: …: unsupported scope applied to resource']
- with: {spec: {scopes: [Terminating]}}
  merge: {spec: {scopes: [Terminating, Terminating]}}
  answer: [accepted]
- with: {spec: {scopeSelector: {matchExpressions: [{scopeName: BestEffort, operator: DoesNotExist, values: [a]}]}}}
  answer:
  - 'spec.scopeSelector.matchExpressions.operator: Invalid value: "DoesNotExist": must be ''Exists'' when scope is any of…'
  - 'spec.scopeSelector.matchExpressions.values: Invalid value: …: must be no value when `operator` is ''Exist'' or ''DoesNotExist'' for scope selector'

apps/v1 ControllerRevision:
- with: {data: [1]}
  answer: ['data: Required value: data must be a valid JSON object']
- merge: {data: null}
  answer: ['data: …field is immutable']
- with: {data: []}
  answer: ['data: Required value: data must be a valid JSON object']
- with: {data: {a: null}}
  look: data
  answer: ['shows {}']

apps/v1 DaemonSet:
- with: {spec: {updateStrategy: {rollingUpdate: {maxUnavailable: '1'}}}}
  answer: ['spec.updateStrategy.rollingUpdate.maxUnavailable: Invalid value: "1": a valid percent string…']
- with: {spec: {selector: null, updateStrategy: {rollingUpdate: {maxSurge: a}}}}
  answer:
  - 'spec.template.metadata.labels: Invalid value: …: `selector` does not match template `labels`'
  - 'spec.updateStrategy.rollingUpdate.maxSurge: Invalid value: "a": a valid percent string must be a numeric string followed by an ending ''%''…'
- with: {spec: {updateStrategy: {type: OnDelete, rollingUpdate: {}}}}
  look: spec.updateStrategy
  answer: ['shows {"rollingUpdate": {"maxSurge": 0, "maxUnavailable": 0}, "type": "OnDelete"}']
- via: status
  merge: {metadata: {annotations: null}}
  look: metadata.annotations
  answer: ['shows {"deprecated.daemonset.template.generation": "1"}']
- with: {metadata: {annotations: {deprecated.daemonset.template.generation: '7'}}}
  look: metadata.annotations
  answer: ['shows {"deprecated.daemonset.template.generation": "7"}']
- with: {metadata: {annotations: {deprecated.daemonset.template.generation: '-7'}}}
  look: metadata.annotations
  answer: ['shows {"deprecated.daemonset.template.generation": "1"}']
- via: status
  merge: {metadata: {annotations: null}}
  look: metadata.managedFields.0.fieldsV1.f:metadata
  answer:
  - 'shows {"f:annotations": {}}'

apps/v1 Deployment:
- with: {spec: {replicas: 2}}
  via: scale
  apply: {apiVersion: autoscaling/v1, kind: Scale, spec: {replicas: 2.0}}
  look: spec.replicas
  answer:
  - 'shows 2'
- with: {spec: {replicas: 1}}
  via: scale
  apply: {apiVersion: autoscaling/v1, kind: Scale, spec: {replicas: 4294967299}}
  answer:
  - '409 Apply failed with 1 conflict: …'
- strategic: {spec: {replicas: 4294967298}}
  look: spec.replicas
  answer: [shows 2]
- apply: {spec: {minReadySeconds: 4294967306}}
  look: spec.minReadySeconds
  answer: [shows 10]
- with: {spec: {template: {spec: {topologySpreadConstraints: [{maxSkew: 1, topologyKey: a, whenUnsatisfiable: DoNotSchedule}]}}}}
  via: scale
  merge: {spec: {replicas: 7}}
  answer: [accepted, '299 - "spec.template.spec.topologySpreadConstraints[0].labelSelector: a null labelSelector…']
- via: status
  first: {status: {collisionCount: 2}}
  merge: {status: {collisionCount: null}}
  answer: ['status.collisionCount: Invalid value: 0: cannot be decremented']
- via: status
  merge: {status: {replicas: -1, readyReplicas: -1}}
  answer:
  - 'status.availableReplicas: Invalid value: 0: cannot be greater than readyReplicas'
  - 'status.availableReplicas: Invalid value: 0: cannot be greater than status.replicas'
  - 'status.readyReplicas: Invalid value: -1: must be greater than or equal to 0'
  - 'status.replicas: Invalid value: -1: must be greater than or equal to 0'
  - 'status.updatedReplicas: Invalid value: 0: cannot be greater than status.replicas'
- via: scale
  merge: {spec: {replicas: a}}
  answer: ['patch: Invalid value: …: json: cannot unmarshal string into Go struct field ScaleSpec.spec.replicas of type int32']
- with: {spec: {selector: {matchExpressions: [{key: a, operator: In}]}}}
  answer:
  - 'spec.selector.matchExpressions[0].values: Required value: must be specified when `operator` is ''In'' or ''NotIn'''
  - 'spec.selector: Invalid value: …: invalid label selector'
- with: {spec: {strategy: {rollingUpdate: {maxSurge: ''}}}}
  answer: ['spec.strategy.rollingUpdate.maxSurge: Invalid value: "": a valid percent string must be a numeric string followed by an ending ''%'' (e.g.…']
- via: status
  merge: {status: {terminatingReplicas: -1}}
  answer: ['status.terminatingReplicas: Invalid value: -1: must be greater than or equal to 0']
- via: scale
  merge: {metadata: {uid: other}, spec: {replicas: 2}}
  answer: ['409 Operation cannot be fulfilled on deployments….apps "sample": Precondition failed: UID in precondition: other, …']

apps/v1 StatefulSet:
- with: {spec: {volumeClaimTemplates: [{kind: Other, metadata: {name: d}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1500m}}}}]}}
  look: spec.volumeClaimTemplates.0.kind
  answer:
  - shows "PersistentVolumeClaim"
  - '299 - "spec.volumeClaimTemplates[0].resources.requests[storage]: fractional byte value \"1500m\" is invalid, must be an integer"'
- merge: {spec: {serviceName: A, volumeClaimTemplates: [{metadata: {name: d}}]}}
  answer: ['spec: Forbidden: updates to statefulset spec for fields other than ''replicas'', ''ordinals'', ''template'', ''updateStrategy'',…']
- apply: {spec: {volumeClaimTemplates: [{metadata: {name: a, finalizers: [a/b, a/b]}}]}}
  answer: ['500 failed to create typed patch object …): .spec.volumeClaimTemplates[0].metadata.finalizers: duplicate entries for key [="a/b"]']

batch/v1 Job:
- with: {spec: {completionMode: '', managedBy: '', podReplacementPolicy: ''}}
  answer:
  - 'spec.completionMode: Unsupported value: "": supported values: "NonIndexed", "Indexed"'
  - 'spec.managedBy: Required value'
  - 'spec.podReplacementPolicy: Unsupported value: "": supported values: "Failed", "TerminatingOrFailed"'
- with: {spec: {managedBy: example.com/a b, podFailurePolicy: {rules: [{action: Count}]}, template: {spec: {restartPolicy: Always}}}}
  answer:
  - 'spec.managedBy: Invalid value: "a b": Invalid path (regex used for validation is ''[A-Za-z0-9/\-._~%!$&''()*+,;=:]+'')'
  - 'spec.podFailurePolicy.rules[0]: Invalid value: specifying one of OnExitCodes and OnPodConditions is required'
  - 'spec.template.spec.restartPolicy: Required value: valid values: "OnFailure", "Never"'
- with: {spec: {completionMode: Indexed, completions: 3, successPolicy: {rules: [{succeededIndexes: 0-1-2, succeededCount: 1}]}}}
  answer:
  - 'spec.successPolicy.rules[0].succeededCount: Invalid value: 1: must be less than or equal to 0 (the number of indexes in the specified…'
  - 'spec.successPolicy.rules[0].succeededIndexes: Invalid value: "0-1-2": error parsing succeededIndexes: the fragment "0-1-2" violates the…'
- with: {spec: {manualSelector: true}}
  answer:
  - 'spec.selector: Required value'
  - 'spec.template.metadata.labels: Invalid value: …: `selector` does not match template `labels`'
- merge: {spec: {template: {metadata: {labels: {job-name: null}}}}}
  answer:
  - 'spec.template.metadata.labels[job-name]: Required value: must be ''sample'''
  - 'spec.template: …field is immutable'
- list: fieldSelector=a%3Db
  answer: [400 field label "a" not supported for Job]
- via: status
  merge: {status: {ready: 1, completedIndexes: '3', failedIndexes: '', completionTime: '2026-01-01T00:00:00Z'}}
  answer:
  - 'status.completedIndexes: Invalid value: "3": cannot set non-empty completedIndexes when non-indexed completion mode'
  - 'status.completedIndexes: Invalid value: "3": error parsing completedIndexes: too large index: "3"'
  - 'status.completionTime: Invalid value: "2026-01-01T00:00:00Z": cannot set completionTime when there is no Complete=True condition'
  - 'status.failedIndexes: Invalid value: "": cannot set non-null failedIndexes when backoffLimitPerIndex is null'
  - 'status.ready: Invalid value: 1: cannot set more ready pods than active'
- via: status
  merge: {status: {active: 1, uncountedTerminatedPods: {failed: [a, a, '']}, conditions: [{type: Complete, status: 'True'}, {type: Failed, status: 'True'}]}}
  answer:
  - 'status.active: Invalid value: 1: active>0 is invalid for finished job'
  - 'status.completionTime: Required value: completionTime is required for Complete jobs'
  - 'status.conditions: Invalid value: cannot set Complete=True and Failed=true conditions'
  - 'status.conditions: Invalid value: cannot set Complete=True condition without the SuccessCriteriaMet=true condition'
  - 'status.conditions: Invalid value: cannot set Failed=True condition without the FailureTarget=true condition'
  - 'status.startTime: Required value: startTime is required for finished job'
  - 'status.uncountedTerminatedPods.failed[1]: Duplicate value: "a"'
  - 'status.uncountedTerminatedPods.failed[2]: Invalid value: "": must not be empty'
  - 'status.uncountedTerminatedPods: Invalid value: …: must be empty for finished job'
- with: {spec: {completionMode: Indexed, completions: 5, backoffLimitPerIndex: 1}}
  via: status
  merge: {status: {completedIndexes: 0-2, failedIndexes: '2'}}
  answer: ['status.failedIndexes: Invalid value: "2": failedIndexes and completedIndexes overlap at index: 2']
- via: status
  first: {status: {failed: 1, succeeded: 1, conditions: [{type: FailureTarget, status: 'True'}]}}
  merge: {status: null}
  answer:
  - 'status.conditions: Invalid value: cannot disable the terminal FailureTarget=True condition'
  - 'status.failed: Invalid value: 0: cannot decrease the failed counter'
  - 'status.succeeded: Invalid value: 0: cannot decrease the succeeded counter'

batch/v1 CronJob:
- with: {spec: {schedule: '', timeZone: ''}}
  answer:
  - 'spec.schedule: Required value'
  - 'spec.timeZone: Invalid value: "": timeZone must be nil or non-empty string'

autoscaling/v2 HorizontalPodAutoscaler:
- with: {spec: {minReplicas: 0, behavior: {scaleUp: {selectPolicy: ''}}}}
  answer:
  - 'spec.behavior.scaleUp.selectPolicy: Unsupported value: "": supported values: "Disabled", "Max", "Min"'
  - 'spec.metrics: Forbidden: must specify at least one Object or External metric to support scaling to zero replicas'
  - 'spec.minReplicas: Invalid value: 0: must be greater than or equal to 1'
- with: {spec: {metrics: [{type: Pods, pods: {}, external: {metric: {name: a, selector: {matchLabels: {a: b c}}}}}]}}
  answer:
  - 'spec.metrics[0].external.target.averageValue: Required value: must set either a target value for metric or a per-pod target'
  - 'spec.metrics[0].external.target.type: Invalid value: "": must be either Utilization, Value, or AverageValue'
  - 'spec.metrics[0].external.target.type: Required value: must specify a metric target type'
  - 'spec.metrics[0].external: Forbidden: must populate the given metric source only'
- with: {spec: {behavior: {scaleUp: {policies: []}}}}
  answer: ['spec.behavior.scaleUp.policies: Required value: must specify at least one Policy']
- merge: {spec: {behavior: {scaleDown: {policies: []}}}}
  answer: ['spec.behavior.scaleDown.policies: Required value: must specify at least one Policy']
- strategic: {spec: {behavior: {scaleDown: {policies: []}}}}
  answer: ['spec.behavior.scaleDown.policies: Required value: must specify at least one Policy']
- apply: {spec: {behavior: {scaleDown: {policies: []}}}}
  answer: ['spec.behavior.scaleDown.policies: Required value: must specify at least one Policy']
- as: autoscaling/v1
  via: status
  merge: {status: {currentCPUUtilizationPercentage: 7}}
  look: metadata.annotations
  answer: ['shows {"autoscaling.alpha.kubernetes.io/current-metrics": "[{\"type\":\"Resource\",\"resource\":{\"name\":\"cpu\",\"currentAverageUtilization\":7,\"currentAverageValue\":\"0\"}}]"}']

policy/v1 PodDisruptionBudget:
- with: {metadata: {finalizers: [mine]}}
  answer: [accepted]
- with: {metadata: {name: A}}
  answer: [accepted]
- via: status
  merge: {status: {conditions: [{type: a, reason: '1', observedGeneration: -1}, {type: a, status: 'True'}]}}
  answer:
  - 'status.conditions[0].lastTransitionTime: Required value'
  - 'status.conditions[0].observedGeneration: Invalid value: -1: must be greater than or equal to zero'
  - 'status.conditions[0].reason: Invalid value: "1": a condition reason must start with alphabetic character, optionally followed by a string…'
  - 'status.conditions[0].status: Unsupported value: "": supported values: "False", "True", "Unknown"'
  - 'status.conditions[1].lastTransitionTime: Required value'
  - 'status.conditions[1].reason: Required value'
  - 'status.conditions[1].type: Duplicate value: "a"'

networking.k8s.io/v1 IngressClass:
- with: {spec: {parameters: {apiGroup: '', scope: ''}}}
  answer:
  - 'spec.parameters.apiGroup: Invalid value: "": a lowercase RFC 1123 subdomain…'
  - 'spec.parameters.kind: Required value'
  - 'spec.parameters.name: Required value'
  - 'spec.parameters.scope: Unsupported value: "": supported values: "Cluster", "Namespace"'

networking.k8s.io/v1 Ingress:
- with: {spec: {rules: [{host: 192.0.2.01}]}}
  answer: ['spec.rules[0].host: Invalid value: "192.0.2.01": must be a DNS name, not an IP address']
- first: {spec: {defaultBackend: {service: {name: a, port: {number: 80}}}}}
  apply: {spec: {}}
  look: spec.defaultBackend
  answer: [shows null]

networking.k8s.io/v1 NetworkPolicy:
- merge: {spec: {ingress: [{from: [{podSelector: {matchLabels: {a: null, b: c}}}]}]}}
  look: spec.ingress.0.from.0.podSelector.matchLabels
  answer: ['shows {"b": "c"}']
- with: {spec: {ingress: [{ports: [{port: 80, endPort: 79, protocol: ''}]}]}}
  answer:
  - 'spec.ingress[0].ports[0].endPort: Invalid value: 80: must be greater than or equal to `port`'
  - 'spec.ingress[0].ports[0].protocol: Unsupported value: "": supported values: "TCP", "UDP", "SCTP"'
- with: {spec: {podSelector: {matchLabels: null}}}
  look: 'metadata.managedFields.0.fieldsV1.f:spec'
  answer: ['shows {"f:ingress": {}, "f:policyTypes": {}}']

networking.k8s.io/v1 ServiceCIDR:
- merge: {spec: {cidrs: [a]}}
  answer: ['spec.cidrs[0]: …field is immutable']

node.k8s.io/v1 RuntimeClass:
- with: {overhead: {podFixed: {cpu: 100u}}}
  look: overhead.podFixed.cpu
  answer: ['shows "100u"']
- with: {metadata: {finalizers: [mine]}}
  answer: [accepted]
- with: {overhead: {podFixed: {cpu: '-1'}}, scheduling: {tolerations: [{}, {}]}}
  answer:
  - 'overhead.limits[cpu]: Invalid value: "-1": must be greater than or equal to 0'
  - 'scheduling.tolerations.tolerations[0].operator: Invalid value: "": operator must be Exists when `key` is empty, which means "match all…'
  - 'scheduling.tolerations.tolerations[1].operator: Invalid value: "": operator must be Exists when `key` is empty, which means "match all…'
  - 'scheduling.tolerations[1]: Duplicate value: …'

scheduling.k8s.io/v1 PriorityClass:
- with: {preemptionPolicy: ''}
  answer: ['preemptionPolicy: Required value']
- merge: {value: 2000000000}
  answer: ['value: Forbidden: may not be changed in an update.']

rbac.authorization.k8s.io/v1 ClusterRole:
- with: {aggregationRule: {clusterRoleSelectors: [{matchExpressions: [{key: a}]}]}}
  answer:
  - 'aggregationRule.clusterRoleSelectors[0].matchExpressions[0].operator: Invalid value: "": not a valid selector operator'
  - 'aggregationRule.clusterRoleSelectors[0]: Invalid value: …: invalid label selector.'

storage.k8s.io/v1 StorageClass:
- with: {allowedTopologies: [{}], volumeBindingMode: ''}
  answer:
  - 'allowedTopologies[0].matchLabelExpressions: Duplicate value: ""'
  - 'volumeBindingMode: Unsupported value: "": supported values: "Immediate", "WaitForFirstConsumer"'

storage.k8s.io/v1 CSINode:
- merge: {spec: {drivers: [{name: d.example.com, nodeID: other, topologyKeys: [a, a]}]}}
  answer:
  - 'spec.drivers: …field is immutable'
  - 'spec.drivers[0]: Duplicate value: "a"'
- with: {spec: {drivers: [{name: a.example.com, nodeID: $64$64$64$64}]}}
  answer: [accepted]

storage.k8s.io/v1 CSIStorageCapacity:
- with: {nodeTopology: {matchLabels: {beta.kubernetes.io/os: a}, matchExpressions: [{key: beta.kubernetes.io/arch, operator: Exists}]}}
  answer:
  - accepted
  - '299 - "nodeTopology.matchExpressions[0].key: beta.kubernetes.io/arch is deprecated since v1.14; use \"kubernetes.io/arch\" instead"'
  - '299 - "nodeTopology.matchLabels.beta.kubernetes.io/os: deprecated since v1.14; use \"kubernetes.io/os\" instead"'
- with: {maximumVolumeSize: '-1'}
  answer: [accepted]

storage.k8s.io/v1 VolumeAttachment:
- with: {spec: {source: {persistentVolumeName: null, inlineVolumeSpec: {accessModes: [ReadWriteOnce], volumeMode: Block, cinder: {}, csi: {}}}}}
  answer:
  - 'spec.source.inlineVolumeSpec.cinder.volumeID: Required value'
  - 'spec.source.inlineVolumeSpec.csi: Forbidden: may not specify more than 1 volume type'
  - 'spec.source.inlineVolumeSpec.volumeMode: Forbidden: may not specify volumeMode other than Filesystem in the context of inline volumes'
- with: {spec: {source: {persistentVolumeName: ''}}}
  answer:
  - 'spec.source.persistentVolumeName: Invalid value: "": a lowercase RFC 1123 subdomain…'
  - 'spec.source.persistentVolumeName: Required value: must specify non empty persistentVolumeName'

flowcontrol.apiserver.k8s.io/v1 PriorityLevelConfiguration:
- with: {spec: {limited: {limitResponse: {type: Queue, queuing: {queues: -1, handSize: 2}}}}}
  answer:
  - 'spec.limited.limitResponse.queuing.handSize: Invalid value: 2: should not be greater than queues (-1)'
  - 'spec.limited.limitResponse.queuing.queues: Invalid value: -1: must be positive'
- with: {spec: {type: ''}}
  answer: ['spec.type: Unsupported value: "": supported values: "Exempt", "Limited"']
- via: status
  merge: {status: {conditions: [{}, {}]}}
  answer:
  - 'status.conditions[0].type: Required value'
  - 'status.conditions[1].type: Duplicate value: ""'
  - 'status.conditions[1].type: Required value'

apiregistration.k8s.io/v1 APIService:
- with: {spec: {group: '', version: V, insecureSkipTLSVerify: true, caBundle: YQ==}}
  answer:
  - 'metadata.name: Invalid value: "v1.s9.example.com": must be `spec.version+"."+spec.group`: "V."'
  - 'spec.caBundle: Invalid value: "1 bytes": local APIServices may not have a caBundle'
  - 'spec.group: Required value: only v1 may have an empty group and it better be legacy kube'
  - 'spec.insecureSkipTLSVerify: Invalid value: true: local APIServices may not have insecureSkipTLSVerify'
  - 'spec.version: Invalid value: "V": a DNS-1035 label…'
- with: {spec: {service: {namespace: a, name: a, port: 0}}}
  answer: ['spec.service.port: Invalid value: 0: port is not valid: must be between 1 and 65535, inclusive']
- via: status
  merge: {status: {conditions: [{type: A}]}}
  answer: ['status.conditions[0].status: Unsupported value: "": supported values: "True", "False", "Unknown"']
- merge: {metadata: {generateName: a-}}
  answer: ['metadata.generateName: Invalid value: "a-": must be `spec.version+"."+spec.group`: "v1.s9.example.com"']

admissionregistration.k8s.io/v1 ValidatingAdmissionPolicy:
- with: {spec: {failurePolicy: '', matchConstraints: {matchPolicy: '', resourceRules: [{apiGroups: [a], apiVersions: [v1], operations: [CREATE], resources: [a, '*'], scope: ''}]}}}
  answer:
  - 'spec.failurePolicy: Unsupported value: "": supported values: "Fail", "Ignore"'
  - 'spec.matchConstraints.matchPolicy: Unsupported value: "": supported values: "Equivalent", "Exact"'
  - 'spec.matchConstraints.resourceRules[0].scope: Unsupported value: "": supported values: "*", "Cluster", "Namespaced"'
- via: status
  merge: {status: {typeChecking: {expressionWarnings: [{}]}, conditions: [{type: a, status: 'True', reason: A}]}}
  answer:
  - 'status.conditions[0].lastTransitionTime: Required value'
  - 'status.typeChecking.expressionWarnings[0].fieldRef: Required value'
  - 'status.typeChecking.expressionWarnings[0].warning: Required value'
- via: status
  merge: {status: {typeChecking: {expressionWarnings: [{fieldRef: 'spec.a[', warning: w}, {fieldRef: 'spec.validations[0].expression', warning: w}, {fieldRef: 'a/b', warning: w}]}}}
  answer: ['status.typeChecking.expressionWarnings[0].fieldRef: Invalid value: "spec.a[": invalid JSONPath: unterminated array']
- with: {spec: {failurePolicy: a, validations: [{expression: "1"}, {expression: ""}]}}
  answer:
  - 'spec.failurePolicy: Unsupported value: "a": supported values: "Fail", "Ignore"'
  - 'spec.validations[0].expression: Invalid value: "1": must evaluate to bool but got int'
  - 'spec.validations[1].expression: Required value: expression is not specified'

authorization.k8s.io/v1 SubjectAccessReview:
- with: {metadata: {name: null}, spec: {resourceAttributes: {labelSelector: {rawSelector: /}, fieldSelector: {requirements: [{key: a, operator: Exists}, {key: a, operator: In, values: [a]}]}}}}
  look: status.evaluationError
  answer: [shows "spec.resourceAttributes.fieldSelector partially ignored due to parse error; spec.resourceAttributes.labelSelector ignored due to parse error"]
- with: {metadata: {name: a}, spec: {user: null, nonResourceAttributes: {}}}
  answer:
  - 'metadata: Invalid value: …: must be empty'
  - 'spec.nonResourceAttributes: Invalid value: …: cannot be specified in combination with resourceAttributes'
  - 'spec.user: Invalid value: "": at least one of user or group must be specified'
- with: {spec: {resourceAttributes: {labelSelector: {}, fieldSelector: {rawSelector: a, requirements: [{operator: In}]}}}}
  answer:
  - 'spec.resourceAttributes.fieldSelector.rawSelector: Invalid value: "a": may not specified at the same time as requirements'
  - 'spec.resourceAttributes.fieldSelector.requirements[0].key: Required value: must be specified'
  - 'spec.resourceAttributes.fieldSelector.requirements[0].values: Required value: must be specified when `operator` is ''In'' or ''NotIn'''
  - 'spec.resourceAttributes.labelSelector.requirements: Required value: when spec.resourceAttributes.labelSelector is specified, requirements…'

authorization.k8s.io/v1 LocalSubjectAccessReview:
- with: {metadata: {name: a}, spec: {resourceAttributes: null, nonResourceAttributes: {}}}
  answer:
  - 'metadata: Invalid value: …: must be empty except for namespace'
  - 'spec.nonResourceAttributes: Invalid value: …: disallowed on this kind of request'

authentication.k8s.io/v1 SelfSubjectReview:
- with: {metadata: {labels: {a: b}}}
  look: metadata.labels
  answer: [shows null]

resource.k8s.io/v1 DeviceClass:
- with: {spec: {selectors: [{cel: {}}]}}
  answer: ['spec.selectors[0].cel.expression: Invalid value: "": compilation failed: ERROR: <input>:1:0: Syntax error: mismatched input ''<EOF>''…']
- with: {spec: {extendedResourceName: a, config: [{}, {opaque: {driver: a_b, parameters: [1]}}]}}
  answer:
  - 'spec.config[0].opaque: Required value'
  - 'spec.config[1].opaque.driver: Invalid value: "a_b": a lowercase RFC 1123 subdomain…'
  - 'spec.config[1].opaque.parameters: Invalid value: "<value omitted>": must be a valid JSON object'
  - 'spec.extendedResourceName: Invalid value: "a": must be a valid extended resource name'

resource.k8s.io/v1 ResourceClaim:
- with: {spec: {devices: {constraints: [{requests: [r, r, A/b], matchAttribute: a/1}, {}], config: [{opaque: {driver: d}}]}}}
  answer:
  - 'spec.devices.config[0].opaque.parameters: Required value'
  - 'spec.devices.constraints[0].matchAttribute: Invalid value: "1": a valid C identifier must start with alphabetic character or ''_'', followed…'
  - 'spec.devices.constraints[0].requests[1]: Duplicate value: "r"'
  - 'spec.devices.constraints[0].requests[2]: Invalid value: "A": a lowercase RFC 1123 label…'
  - 'spec.devices.constraints[0].requests[2]: Invalid value: "A/b": must be the name of a request in the claim or the name of a request and a…'
  - 'spec.devices.constraints[1]: Required value: exactly one of "matchAttribute" or "distinctAttribute" is required, but multiple fields are set'
- with: {spec: {devices: {requests: [{name: r, exactly: {deviceClassName: c, tolerations: [{}]}}]}}}
  look: spec.devices.requests.0.exactly.tolerations
  answer: ['shows [{"operator": "Equal"}]']
- with: {spec: {devices: {requests: [{name: r, exactly: {deviceClassName: c, tolerations: [{key: a b, value: a b}]}}]}}}
  answer:
  - 'spec.devices.requests[0].exactly.tolerations[0].key: Invalid value: "a b": name part must consist of…'
  - 'spec.devices.requests[0].exactly.tolerations[0].value: Invalid value: "a b": a valid label must be an empty string or consist of…'
- via: status
  merge: {status: {reservedFor: [{}], devices: [{driver: d, pool: p, device: d, data: 1, conditions: [{type: a}], networkData: {ips: [192.0.2.1]}}]}}
  answer:
  - 'status.devices[0].conditions[0].lastTransitionTime: Required value'
  - 'status.devices[0].conditions[0].reason: Required value'
  - 'status.devices[0].conditions[0].status: Unsupported value: "": supported values: "False", "True", "Unknown"'
  - 'status.devices[0].data: Invalid value: "<value omitted>": must be a valid JSON object'
  - 'status.devices[0].networkData.ips[0]: Invalid value: "192.0.2.1": must be a valid address in CIDR form, (e.g. 10.9.8.7/24 or 2001:db8::1/64)'
  - 'status.devices[0]: Invalid value: …: must be an allocated device in the claim'
  - 'status.reservedFor: Forbidden: may not be specified when `allocated` is not set'
  - 'status.reservedFor[0].name: Required value'
  - 'status.reservedFor[0].resource: Required value'
  - 'status.reservedFor[0].uid: Required value'
- via: status
  merge: {status: {allocation: {nodeSelector: {}, devices: {config: [{}], results: [{request: a, driver: d, device: d, shareID: a, bindingConditions: [a, a]}]}}}}
  answer:
  - 'status.allocation.devices.config[0].opaque: Required value'
  - 'status.allocation.devices.config[0].source: Required value'
  - 'status.allocation.devices.results[0].bindingConditions[1]: Duplicate value: "a"'
  - 'status.allocation.devices.results[0].bindingFailureConditions: Invalid value: …: bindingFailureConditions are required to use bindingConditions'
  - 'status.allocation.devices.results[0].pool: Required value'
  - 'status.allocation.devices.results[0].request: Invalid value: "a": must be the name of a request in the claim or the name of a request and a…'
  - 'status.allocation.devices.results[0].shareID: Invalid value: "a": error validating uid: invalid UUID length: 1'
  - 'status.allocation.nodeSelector.nodeSelectorTerms: Required value: must have at least one node selector term'
- via: status
  first: {status: {allocation: {}}}
  merge: {status: {allocation: {devices: {results: [{request: r, driver: d, pool: p, device: d}]}}}}
  answer: ['status.allocation: …field is immutable']
- with: {spec: {devices: {requests: [{name: a, exactly: {adminAccess: true}}]}}}
  answer:
  - 'spec.devices.requests[0].adminAccess: Forbidden: admin access to devices requires the `resource.kubernetes.io/admin-access: true` label on the containing namespace'
  - 'spec.devices.requests[0].exactly.deviceClassName: Required value'

resource.k8s.io/v1 ResourceClaimTemplate:
- with: {spec: {metadata: {name: a}}}
  answer: ['spec.metadata.name: Forbidden: cannot be set']

resource.k8s.io/v1 ResourceSlice:
- with: {spec: {nodeName: '', allNodes: false, pool: {generation: -1}}}
  answer:
  - 'spec.allNodes: Invalid value: false: must be either unset or set to true'
  - 'spec.nodeName: Invalid value: "": must be either unset or set to a non-empty string'
  - 'spec.pool.generation: Invalid value: -1: must be greater than or equal to zero'
  - 'spec: Required value: exactly one of `nodeName`, `nodeSelector`, `allNodes`, `perDeviceNodeSelection` is required'
- with: {spec: {devices: [{name: d, allNodes: true, attributes: {v: {version: a}}, capacity: {c: {value: '1', requestPolicy: {}}}, bindingFailureConditions: [a]}]}}
  answer:
  - 'spec.devices[0].attributes[v].version: Invalid value: "a": must be a string compatible with semver.org spec 2.0.0'
  - 'spec.devices[0].bindingConditions: Invalid value: …: bindingConditions are required to use bindingFailureConditions'
  - 'spec.devices[0].capacity[c].requestPolicy: Forbidden: allowMultipleAllocations must be true'
  - 'spec.devices[0]: Invalid value: …: `nodeName`, `nodeSelector` and `allNodes` can only be set if `perDeviceNodeSelection` is set to true in…'
- with: {spec: {devices: [{name: d, allowMultipleAllocations: true, capacity: {a: {value: '2', requestPolicy: {default: '1', validValues: ['3', '2']}}, b: {value: '5', requestPolicy: {default: '1', validRange: {min: '2', max: '7', step: '4'}}}}}]}}
  answer:
  - 'spec.devices[0].capacity[a].requestPolicy.validValues: Invalid value: "1": default value is not valid according to the requestPolicy'
  - 'spec.devices[0].capacity[a].requestPolicy.validValues[0]: Invalid value: "3": option is larger than capacity value: 2'
  - 'spec.devices[0].capacity[a].requestPolicy.validValues[1]: Invalid value: "2": values must be sorted in ascending order'
  - 'spec.devices[0].capacity[b].requestPolicy.validRange.max: Invalid value: "7": max is larger than capacity value: 5'
  - 'spec.devices[0].capacity[b].requestPolicy.validRange.min: Invalid value: "1": default is less than min: 2'
  - 'spec.devices[0].capacity[b].requestPolicy.validRange.step: Invalid value: "1": value is not a multiple of a given step (4) from (2)'
  - 'spec.devices[0].capacity[b].requestPolicy.validRange.step: Invalid value: "4": one step 6 is larger than capacity value: 5'
  - 'spec.devices[0].capacity[b].requestPolicy.validRange.step: Invalid value: "7": value is not a multiple of a given step (4) from (2)'
- merge: {spec: {allNodes: null, perDeviceNodeSelection: true}}
  answer: [accepted]
- list: fieldSelector=a%3Db
  answer: ['400 field label not supported for resource.k8s.io/v1, Kind=ResourceSlice: a']

apiextensions.k8s.io/v1 CustomResourceDefinition:
- via: status
  merge: {status: {storedVersions: null}}
  look: status.storedVersions
  answer: ['shows ["v1"]']
- with: {spec: {versions: [{name: v1, storage: true, schema: {openAPIV3Schema: {type: object, properties: {a: {type: array, items: true}}}}}]}}
  answer: ['spec.validation.openAPIV3Schema.properties[a].items: Required value: must be specified']
- with: {spec: {versions: [{name: v1, storage: true, schema: {openAPIV3Schema: {type: object, properties: {a: {type: array, items: {type: array, items: {type: integer, x-kubernetes-validations: [{rule: self > oldSelf}]}}}}}}}]}}
  answer: ['…items.x-kubernetes-validations[0].rule: Invalid value: "self > oldSelf": oldSelf cannot…within ….properties[a]']
- via: status
  merge: {status: {acceptedNames: {plural: A}}}
  answer: ['status.acceptedNames.plural: Invalid value: "A": a DNS-1035 label…']
- with: {spec: {versions: [{name: V, served: true, schema: {openAPIV3Schema: {}}, subresources: {scale: {}}}]}}
  answer:
  - 'spec.subresources.scale.specReplicasPath: Required value'
  - 'spec.subresources.scale.statusReplicasPath: Required value'
  - 'spec.validation.openAPIV3Schema.type: Required value: must not be empty at the root'
  - 'spec.version: Invalid value: "V": a DNS-1035 label…'
  - 'spec.versions: Invalid value: …: must have exactly one version marked as storage version'
  - 'spec.versions[0].name: Invalid value: "V": a DNS-1035 label…'
  - 'status.storedVersions: Invalid value: …: must have at least one stored version'
- with: {spec: {versions: [{name: v1, storage: true, schema: {openAPIV3Schema: {type: object, properties: {a: {type: integer, default: 1, x-kubernetes-validations: [{rule: self > 1}]}}}}}]}}
  answer: ['spec.validation.openAPIV3Schema.properties[a].default: Invalid value: …: failed rule: self > 1']
- with: {spec: {versions: [{name: v1, storage: true, schema: {openAPIV3Schema: {type: object, $schema: a}}}]}}
  answer: ['spec.validation.openAPIV3Schema: Invalid value: "": OpenAPIV3Schema ''schema'' is not supported']
- with: {spec: {versions: [{name: v1, storage: true, schema: {openAPIV3Schema: {type: object, properties: {a: {type: string, format: other}}}}}]}}
  answer:
  - accepted
  - 299 - "unrecognized format \"other\""
- with: {spec: {conversion: {strategy: None, webhook: {}}}}
  look: spec.conversion
  answer: ['shows {"strategy": "None"}']
- with: {spec: {versions: [{name: v1, served: true, storage: true, selectableFields: [{jsonPath: .a}]}]}}
  answer:
  - 'spec.selectableFields: Invalid value: "": may only be set when validations.schema is included'
  - 'spec.versions[0].schema.openAPIV3Schema: Required value'
- with: {spec: {versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, additionalProperties: 1}}}]}}
  answer: ['400 CustomResourceDefinition in version "v1" cannot be handled as a CustomResourceDefinition: boolean or JSON schema expected']
- with: {spec: {versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, items: a, properties: {a: {type: array, items: {type: string, nullable: false, title: '', other: 1}}}}}}]}}
  look: spec.versions.0.schema
  answer: ['shows {"openAPIV3Schema": {"properties": {"a": {"items": {"type": "string"}, "type": "array"}}, "type": "object"}}']
- with: {spec: {versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {a: {type: array, items: {type: string, maxLength: a}}}}}}]}}
  answer: ['400 CustomResourceDefinition in version "v1" cannot be handled as a CustomResourceDefinition: json: cannot unmarshal string into Go struct…']
- with: {spec: {versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {$ref: a}}}]}}
  answer: ['spec.validation.openAPIV3Schema.$ref: Forbidden: $ref is not supported']
- with: {spec: {versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}, {name: v2, selectableFields: [{jsonPath: .a}]}]}}
  answer:
  - 'spec.versions[1].schema.openAPIV3Schema: Required value'
  - 'spec.versions[1].selectableFields: Invalid value: "": may only be set when `version.schema.openAPIV3Schema` is not included'
- with: {spec: {versions: [{name: v1, served: true, storage: true, subresources: {status: {}}, schema: {openAPIV3Schema: {type: object, allOf: []}}}]}}
  answer: ['spec.validation.openAPIV3Schema: Invalid value: … fields are allowed at the root of the schema if the status subresource is enabled']
- with: {spec: {versions: [{name: v1, served: true, storage: true, subresources: {status: {}}, schema: {openAPIV3Schema: {type: object, enum: []}}}]}}
  answer: ['spec.validation.openAPIV3Schema: Invalid value: … fields are allowed at the root of the schema if the status subresource is enabled']
- with: {spec: {versions: [{name: v1, served: true, storage: true, subresources: {status: {}}, schema: {openAPIV3Schema: {type: object, definitions: {}}}}]}}
  answer: ['spec.validation.openAPIV3Schema: Invalid value: … fields are allowed at the root of the schema if the status subresource is enabled']
- with: {spec: {versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, allOf: [], items: []}}}]}}
  look: spec.versions.0.schema
  answer: ['shows {"openAPIV3Schema": {"type": "object"}}']
- with: {spec: {versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, default: {a: 1}}}}]}}
  answer:
  - 'spec.validation.openAPIV3Schema.default.apiVersion: Required value'
  - 'spec.validation.openAPIV3Schema.default.kind: Required value'
  - 'spec.validation.openAPIV3Schema.default: Invalid value: {"a":1}: must not have unknown fields'
- with: {spec: {versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {a: {type: object}}, allOf: [{properties: {a: {properties: {b: {}}}, c: {}}}]}}}]}}
  answer:
  - 'spec.validation.openAPIV3Schema.properties[a].properties[b]: Required value: because it is defined in spec.validation.openAPIV3Schema.allOf[0].properties[a].properties[b]'
  - 'spec.validation.openAPIV3Schema.properties[c]: Required value: because it is defined in spec.validation.openAPIV3Schema.allOf[0].properties[c]'
- apply: {spec: {versions: [{name: v1, served: true, storage: true, subresources: {status: {a: 1}}, schema: {openAPIV3Schema: {type: object}}}], group: g9.example.com, scope: Cluster, names: {plural: things, kind: Thing}}}
  new: true
  look: spec.versions.0.subresources
  answer: ['shows {"status": {}}']
- merge: {spec: {names: {plural: others}}}
  answer:
  - 'spec.names.plural: Invalid value: "others": field is immutable'
- merge: {spec: {versions: [{name: v1, storage: true, schema: {openAPIV3Schema: {type: object}}}, {name: v2, storage: true, schema: {openAPIV3Schema: {type: object}}}]}}
  answer:
  - 'spec.versions: Invalid value: …: must have exactly one version marked as storage version'
  - 'status.storedVersions: Invalid value: ["v1"]: must have the storage version v2'
- with: {spec: {preserveUnknownFields: true, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {a: {type: string, default: b}}}}}]}}
  answer:
  - 'spec.preserveUnknownFields: Invalid value: true: cannot set to true, set x-kubernetes-preserve-unknown-fields to true in spec.versions[*].schema instead'
  - 'spec.preserveUnknownFields: Invalid value: true: must be false in order to use defaults in the schema'
- with: {spec: {versions: [{name: v1, served: true, storage: true, selectableFields: [{jsonPath: .}, {jsonPath: .a.}], schema: {openAPIV3Schema: {type: object, properties: {a: {type: string}}}}}]}}
  answer:
  - 'spec.selectableFields[0].jsonPath: Invalid value: ".": is an invalid path: unexpected end of JSON path'
  - 'spec.selectableFields[1].jsonPath: Invalid value: ".a.": is an invalid path: unexpected end of JSON path'
- with: {spec: {versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {a: {type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [k], items: [{type: object}]}}}}}]}}
  answer:
  - 'spec.validation.openAPIV3Schema.properties[a].items: Forbidden: items must be a schema object and not an array'
  - 'spec.validation.openAPIV3Schema.properties[a].items: Invalid value: …: must only have a single schema if x-kubernetes-list-type is map'
- with: {spec: {versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, allOf: [{type: object, properties: {b: {}}, items: [{}]}]}}}]}}
  answer:
  - 'spec.validation.openAPIV3Schema.allOf[0].items: Forbidden: items must be a schema object and not an array'
- with: {spec: {versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, allOf: [{type: object, properties: {b: {}}, x-kubernetes-preserve-unknown-fields: false}]}}}]}}
  answer:
  - 'spec.validation.openAPIV3Schema.allOf[0].x-kubernetes-preserve-unknown-fields: Invalid value: false: must be true or undefined'
- with: {spec: {versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, not: {$schema: a, id: b}}}}]}}
  answer:
  - 'spec.validation.openAPIV3Schema.not.id: Forbidden: id is not supported'
- with: {spec: {versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {a: {type: string, uniqueItems: true, x-kubernetes-validations: [{rule: "1"}]}, b: {type: string, x-kubernetes-validations: [{rule: "1"}]}, c: {x-kubernetes-preserve-unknown-fields: true, x-kubernetes-validations: [{rule: "true"}]}}}}}]}}
  answer:
  - 'spec.validation.openAPIV3Schema.properties[a].uniqueItems: Forbidden: uniqueItems cannot be set to true since the runtime complexity becomes quadratic'
  - 'spec.validation.openAPIV3Schema.properties[b].x-kubernetes-validations[0].rule: Invalid value: …: cel expression must evaluate to a bool'
  - 'spec.validation.openAPIV3Schema.properties[c].x-kubernetes-validations: Internal error: internal error: failed to construct type information for x-kubernetes-validations rules: unable to convert structural schema to CEL declarations'
- with: {spec: {versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {a: {type: object, additionalProperties: {type: integer, minimum: 2}, default: {b: 1}}}}}}]}}
  answer:
  - 'spec.validation.openAPIV3Schema.properties[a].default.b: Invalid value: 1: .b in body should be greater than or equal to 2'

coordination.k8s.io/v1 Lease:
- with: {metadata: {finalizers: [mine]}}
  answer: [accepted]

autoscaling/v1 HorizontalPodAutoscaler:
- with:
    metadata:
      annotations:
        autoscaling.alpha.kubernetes.io/metrics: '[{"type":"Resource","resource":{"name":"memory","targetAverageValue":"1024Mi"}},{"type":"Object","object":{"target":{"kind":"Service","name":"s"},"metricName":"a","targetValue":"2"}}]'
    spec: {targetCPUUtilizationPercentage: 50}
  as: autoscaling/v2
  merge: {}
  look: spec.metrics
  answer: ['shows [{"resource": {"name": "memory", "target": {"averageValue": "1Gi", "type": "AverageValue"}}, "type": "Resource"}, {"object": {"describedObject": {"kind": "Service", "name": "s"}, "metric": {"name": "a"}, "target": {"type": "Value", "value": "2"}}, "type": "Object"}, {"resource": {"name": "cpu", "target": {"averageUtilization": 50, "type": "Utilization"}}, "type": "Resource"}]']
- with: {metadata: {annotations: {autoscaling.alpha.kubernetes.io/behavior: '{"ScaleDown":{"Policies":[{"Type":"Pods","Value":1,"PeriodSeconds":9}]}}'}}}
  as: autoscaling/v2
  merge: {}
  look: spec.behavior.scaleDown
  answer: ['shows {"policies": [{"periodSeconds": 9, "type": "Pods", "value": 1}], "selectPolicy": "Max"}']
- with: {metadata: {annotations: {autoscaling.alpha.kubernetes.io/metrics: '1'}}, spec: {targetCPUUtilizationPercentage: null}}
  as: autoscaling/v2
  merge: {}
  look: spec.metrics
  answer: ['shows [{"resource": {"name": "cpu", "target": {"averageUtilization": 80, "type": "Utilization"}}, "type": "Resource"}]']

authentication.k8s.io/v1 TokenReview:
- with: {spec: {token: none}, status: {authenticated: true, audiences: [a], user: {username: u}}}
  look: status
  answer: ['shows {"audiences": ["a"], "error": "invalid bearer token", "user": {"username": "u"}}']

Thing:
- schema: {type: object}
  apply: {metadata: {name: sample, deletionTimestamp: soon}}
  look: metadata.deletionTimestamp
  answer: [shows null]
- schema: &lamp {type: object, properties: {bulb: {type: object, nullable: true, required: [watts], properties: {watts: {type: integer}}}, tags: {type: array, nullable: true, minItems: 1, x-kubernetes-list-type: set, items: {type: string}}, free: {type: object}}}
  first: {spec: {bulb: {watts: 3}, tags: [a]}}
  apply: {spec: {bulb: null, tags: null}}
  look: spec
  answer: ['shows {"bulb": null, "tags": null}']
- schema: *lamp
  with: {spec: {bulb: {watts: 3}}}
  apply: {spec: {bulb: null}}
  look: spec
  answer: ['shows {"bulb": {"watts": 3}}']
- schema: *lamp
  apply: {status: {bulb: {watts: a}}}
  answer: ['500 failed to create typed patch object …): .status.bulb.watts: expected numeric (int or float), got string']
- schema: *lamp
  apply: {spec: {tags: a}}
  answer: ['500 failed to create typed patch object …): .spec.tags: expected list, got …']
- schema: *lamp
  apply: {spec: {free: {a: 1}}}
  look: spec
  answer: ['shows {"free": {}}']
- schema: {type: object, x-kubernetes-preserve-unknown-fields: true, properties: {a: {type: object, properties: {b: {type: string}}}, l: {type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [k], items: {type: object, required: [k], properties: {k: {type: string}}}}}}
  apply: {spec: {a: {c: 1}, l: [{k: a, c: 1}]}}
  look: spec
  answer: ['shows {"a": {}, "l": [{"k": "a"}]}']
- schema: {type: array, x-kubernetes-preserve-unknown-fields: true, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [k], items: {type: object, required: [k], properties: {k: {type: string}}}}
  apply: {spec: [{k: a, c: 1}]}
  look: spec
  answer: ['shows [{"c": 1, "k": "a"}]']
- schema: *lamp
  via: status
  merge: {metadata: {uid: other}}
  answer: [accepted]
- schema: *lamp
  merge: {metadata: {uid: other}}
  answer: ['metadata.uid: Invalid value: "other": field is immutable']
- schema: {type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true}
  apply: {spec: {apiVersion: v1, kind: Pod, metadata: {name: a, other: 1}}}
  answer: ['500 failed to create typed patch object …): .spec.metadata.other: field not declared in schema']
- schema: {type: object, properties: {a: {type: string}, b: {type: string}}, allOf: [{additionalProperties: false}]}
  with: {spec: {a: b}}
  answer:
  - '<nil>: Invalid value: "": "spec" must validate all the schemas (allOf). None validated'
  - 'spec: Invalid value: "a": spec.a in body is a forbidden property'
- schema: {type: object, additionalProperties: {type: integer, minimum: 2}}
  via: status
  merge: {status: {a: 1}}
  answer:
  - 'status.a: Invalid value: 1: .a in body should be greater than or equal to 2'
- schema: {type: array, maxItems: 3, x-kubernetes-list-type: set, items: {type: integer}, x-kubernetes-validations: [{rule: self == oldSelf}]}
  with: {spec: [1, 2]}
  merge: {spec: [1, 1]}
  answer:
  - 'spec: Invalid value: …failed rule: self == oldSelf'
  - 'spec[1]: Duplicate value: 1'
- schema: {type: string, x-kubernetes-validations: [{rule: "false"}]}
  with: {metadata: {name: ""}, spec: a}
  answer:
  - '<nil>: Invalid value: null: some validation rules were not checked because the object was invalid; correct the existing errors to complete validation'
  - 'metadata.name: Required value: name or generateName is required'
- schema: {type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true}
  apply: {spec: {apiVersion: v1, kind: Pod, metadata: null}}
  look: spec
  answer:
  - 'shows {"apiVersion": "v1", "kind": "Pod", "metadata": {}}'
- schema: {type: string}
  with: {spec: a}
  merge: {metadata: {managedFields: []}}
  look: metadata.managedFields.0.manager
  answer:
  - 'shows "creator"'
- schema: {type: object, x-kubernetes-preserve-unknown-fields: true}
  with: {spec: {a: 1}}
  merge: {spec: {a: true}}
  look: metadata.managedFields.1.fieldsV1
  answer:
  - 'shows {"f:spec": {"f:a": {}}}'
- schema: {type: number, multipleOf: 0.01}
  with: {spec: 0.07}
  answer:
  - 'accepted'

flowcontrol.apiserver.k8s.io/v1 FlowSchema:
- with: {spec: {distinguisherMethod: {type: a}}}
  answer:
  - 'spec.distinguisherMethod.type: Unsupported value: {"Type":"a"}: supported values: "ByNamespace", "ByUser"'
