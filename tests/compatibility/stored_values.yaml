# Objects that 0.8.0 accepted, and that a request can no longer create. The test adds a finalizer to each.
# The CustomResourceDefinition has a default that is refused, and comes first.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: things.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Thing, plural: things}
  versions:
  - name: v1
    served: true
    storage: true
    subresources: {status: {}}
    schema:
      openAPIV3Schema:
        type: object
        x-kubernetes-validations: [{rule: "!has(self.key) || size(self.key) > 0"}]
        properties:
          count: {type: integer, default: 1, allOf: [{format: int32}]}
          price: {type: number, multipleOf: 0.01}
          offer:
            type: object
            x-kubernetes-preserve-unknown-fields: true
            properties: {price: {type: number}}
            allOf: [{properties: {price: {multipleOf: 0.01}}}]
          closed: {type: object, x-kubernetes-preserve-unknown-fields: true, additionalProperties: false}
          choices: {type: array, items: {type: string, nullable: true, enum: [a, null]}}
          embedded: {type: object, x-kubernetes-preserve-unknown-fields: true, x-kubernetes-embedded-resource: true}
          key: {type: string, format: byte, x-kubernetes-validations: [{rule: self == oldSelf}]}
          set:
            type: array
            x-kubernetes-list-type: set
            items: {type: object, x-kubernetes-map-type: atomic, properties: {a: {type: string}}}
          status: {type: object, properties: {price: {type: number, multipleOf: 0.01}, seen: {type: boolean}}}
---
{apiVersion: example.com/v1, kind: Thing, metadata: {name: multiple}, price: 0.29}
---
{apiVersion: example.com/v1, kind: Thing, metadata: {name: multiple-in-all-of}, offer: {price: 0.29, free: 1}}
---
{apiVersion: example.com/v1, kind: Thing, metadata: {name: forbidden-property}, closed: {a: {b: 1}}}
---
{apiVersion: example.com/v1, kind: Thing, metadata: {name: null-in-enum}, choices: [null]}
---
apiVersion: example.com/v1
kind: Thing
metadata: {name: embedded-metadata}
embedded: {apiVersion: v1, kind: Pod, metadata: {namespace: A_B, finalizers: [a b], ownerReferences: [{}]}}
---
{apiVersion: example.com/v1, kind: Thing, metadata: {name: bytes}, key: c2Vj+mV0}
---
{apiVersion: example.com/v1, kind: Thing, metadata: {name: set-of-maps}, set: [{a: b}]}
---
{apiVersion: v1, kind: Service, metadata: {name: loopback}, spec: {ports: [{port: 80}]}}
---
{apiVersion: v1, kind: Endpoints, metadata: {name: loopback}, subsets: [{addresses: [{ip: 127.0.0.1}], ports: [{port: 80}]}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: loopback}
addressType: IPv6
endpoints: [{addresses: ["::1"]}]
---
apiVersion: v1
kind: Service
metadata: {name: shared-health-check-port}
spec:
  type: LoadBalancer
  externalTrafficPolicy: Local
  healthCheckNodePort: 31777
  ports: [{port: 8777, nodePort: 31777}]
---
apiVersion: v1
kind: Service
metadata: {name: node-port-outside-range}
spec: {type: LoadBalancer, allocateLoadBalancerNodePorts: false, ports: [{port: 8778, nodePort: 28778}]}
---
{apiVersion: networking.k8s.io/v1, kind: ServiceCIDR, metadata: {name: more}, spec: {cidrs: [10.7.0.0/24]}}
---
{apiVersion: v1, kind: Service, metadata: {name: reserved-cluster-ip}, spec: {clusterIP: 10.7.0.255, ports: [{port: 80}]}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: image-volume-without-reference}
spec:
  replicas: 0
  selector: {matchLabels: {app: a}}
  template:
    metadata: {labels: {app: a}}
    spec: {containers: [{name: c, image: i}], volumes: [{name: v, image: {}}]}
---
apiVersion: v1
kind: Pod
metadata:
  name: unconfined
  annotations: {seccomp.security.alpha.kubernetes.io/pod: unconfined}
spec: {containers: [{name: c, image: i}], schedulerName: none}
---
# The test gives it a swap capacity of 0.
{apiVersion: v1, kind: Node, metadata: {name: without-swap}}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: long-key}
provisioner: example.com/none
parameters: {LONG_KEY: v}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: unknown-param-kind}
spec:
  paramKind: {apiVersion: example.com/v1, kind: Unknown}
  matchConstraints: {resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [podtemplates]}]}
  validations: [{expression: "true"}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: unknown-param-kind}
spec: {policyName: unknown-param-kind, validationActions: [Deny]}
---
# The test removes the UID from the claimRef once the claim is bound.
apiVersion: v1
kind: PersistentVolume
metadata: {name: without-uid}
spec:
  capacity: {storage: 1Mi}
  accessModes: [ReadWriteOnce]
  storageClassName: ""
  csi: {driver: example.com, volumeHandle: a}
  claimRef: {namespace: shop, name: without-uid}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: without-uid}
spec: {accessModes: [ReadWriteOnce], storageClassName: "", volumeName: without-uid, resources: {requests: {storage: 1Mi}}}
