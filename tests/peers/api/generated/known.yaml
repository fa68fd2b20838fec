# The differences that may stay. Each has its reason and a pattern for its lines, which `Pair.compare` writes:
# `Kind verb[/subresource][+peculiarity] what`, where `what` ends with what Kubernetes has, `≠`, and what Balsa has.

# A walk goes on after these.
harmless:
  - why: what Go writes as null is left out, or is an empty list
    line: '^(?!Thing )\S+ \S+ object\S*: None ≠ (absent|\[\])$'
  - why: and so nobody owns it
    line: '/(last(Heartbeat|Probe|Update|Transition|Observed|PhaseTransition)Time|topologyKeys|(attach|detach)Error/time): owned ≠ absent$'
  - why: and so who fills it adds it
    line: '^CustomResourceDefinition .* /status/conditions: absent ≠ owned$'

# Between kube-apiserver 1.34 and Kubernetes 1.36, with the file of 1.36 that shows it.
version:
  - why: 'pkg/registry/networking/servicecidr/strategy.go: a write of the object leaves the status alone'
    line: '^ServiceCIDR \w+(\+\w+)* object\.(status|managedFields\[.*\] /status)'
  - why: 'pkg/registry/resource/resourceclaim/strategy.go, and likewise: a write of the status owns no metadata'
    line: '^(ServiceCIDR|ResourceClaim) \w+/status\S* object\.managedFields\[.*\] /(metadata/|spec/cidrs)'
  - why: 'pkg/apis/resource/validation/validation.go: a spec that cannot change is not validated again'
    line: '^ResourceClaim(Template)? (?!create)\S+ cause spec\.\S+ .*: seen ≠ absent$'
  - why: 'the same file: a duplicate names the item, not its key'
    line: '^Resource(Claim|Slice)\w* \S+ cause \S+ FieldValueDuplicate '
  - why: 'the same file: counters are in slices of their own, and a wrong name is reported at the map'
    line: '^ResourceSlice .*(only one of `sharedCounters` or `devices`|must reference a counterSet|\.counters\S* FieldValueInvalid)'
  - why: 'pkg/apis/core/validation/validation.go: an empty name of a driver is required, and nothing else'
    line: 'cause \S+(driver|drivers\[\d+\]\.name|attacher) FieldValueInvalid Invalid value: "": a lowercase .*: seen ≠ absent$'
  - why: 'the same file: restart rules of init containers need a policy, and those of sidecars are allowed'
    line: 'initContainers\[\d+\]\.restartPolicy(Rules)?\S* .*(restart rules are used|not allowed for init containers)'
  - why: 'apiserver/pkg/util/webhook/validation.go: name and namespace are no longer mixed up'
    line: 'cause webhooks\[\d+\]\.clientConfig\.service\.name(space)? FieldValueRequired'
  - why: pkg/registry/storage/csidriver/strategy.go and pkg/api/service/warnings.go have new warnings
    line: 'warning .*(serviceAccountTokenInSecrets is unset|PreferClose.. is deprecated|externalIPs is deprecated).*: absent ≠ seen$'
  - why: 'apiextensions-apiserver/pkg/apiserver/schema/cel/validation.go: a failed rule shows the value, not its type'
    line: '^(Thing|CustomResourceDefinition) \S+ text \S+ FieldValue\w+: \w+ value: "(array|object|string|integer|number|boolean|)": (failed rule|it is wrong|.*evaluating rule)'
  - why: 'pkg/registry/core/pod/strategy.go: the resources of the whole pod can be resized'
    line: '^Pod \w+/resize\S* .*(spec\.resources|at pod-level|QOS Class may not change.*(: absent ≠ seen)?$)'
  - why: 'pkg/apis/resource/validation/validation.go: of a request with both forms, neither is validated'
    line: '^ResourceClaim\w* \S+ cause \S+\.requests\[\d+\]\.(exactly|firstAvailable)\S* .*: seen ≠ absent$'
  - why: 'the same file: other words for a wrong name'
    line: '^ResourceClaim\w* \S+ (cause|text) \S+\.(match|distinct)Attribute '
  - why: 'the same file: a wrong name is reported at the map, and an attribute without a value is invalid'
    line: '^ResourceSlice \S+ cause spec\.devices\[\d+\]\.(attributes|capacity)\S* .*(C identifier|exactly one value|domain|name)'
  - why: 'pkg/apis/batch/validation/validation.go: other words'
    line: '^Job \w+/status\S* .*status\.startTime .*unsuspended job'
  - why: 'pkg/registry/core/replicationcontroller/strategy.go: an update warns of the new template, not of the old one'
    line: '^ReplicationController (?!create)\S+ warning 299 - .spec\.template\.'
  - why: 'pkg/apis/core/validation/validation.go: a claim''s name is reported at its own field'
    line: 'cause status\.resourceClaimStatuses\[\d+\]\.(name|resourceClaimName) FieldValueInvalid .*(RFC 1123|no more than)'
  - why: 'apiextensions-apiserver/pkg/apiserver/validation/formats.go: formats of other types than string count too'
    line: '^CustomResourceDefinition \S+ warning .*unrecognized format .*: absent ≠ seen$'
  - why: 'pkg/apis/core/validation/validation.go: a pod with resources of its own can be resized'
    line: '^Pod \w+/resize\S* .*pods with pod-level resources cannot be resized'
  - why: 'apiextensions-apiserver/pkg/apiserver/schema/cel/validation.go: as with any failed rule'
    line: '^(Thing|CustomResourceDefinition) \S+ text \S+ FieldValueDuplicate: Duplicate value: "(array|object|string|integer|number|boolean|)" ≠'
  - why: 'pkg/apis/core/validation/validation.go: a resize does not restart an init container that is no sidecar'
    line: '(cause|code 20\d ≠ 422:) \S+resizePolicy\[\d+\]\.restartPolicy .*for non-sidecar initContainers'
  - why: 'apimachinery/pkg/labels/selector.go: a set may have several empty values'
    line: ' list code 400 ≠ 200: unable to parse requirement: found ''\)'', expected: '','', or identifier'

on purpose:
  - why: a wrong kind or version is explained without Go's schemes
    line: '(message:|text patch) .*(no kind .* is registered|unknown conversion|object provided is unrecognized|invalid object type).* ≠ .*(does not match the expected|Incorrect version)'
  - why: and a wrong UID without the key in the store
    line: 'message: .*StorageError: .* ≠ .*Precondition failed: UID'
  - why: Balsa has always selected them by status.replicas
    line: '^ReplicaSet list (code 400 ≠ 200|message): .*is not a known field selector'
  - why: Balsa merges into a field that holds any JSON
    line: ' strategic\S* code 500 ≠ (200|422): unable to find api field in struct (RawExtension|JSON)'
  - why: an invalid range is reported once
    line: '^Node \S+ cause spec\.podCIDRs (InternalError|FieldValueInvalid .*one CIDR for each).*: seen ≠ absent$'
  - why: a client's mistake is no 500
    line: ' apply\S* code 500 ≠ 400: failed to (create typed patch|convert new) object'
  - why: nor is a malformed patch
    line: ' strategic\S* code 5\d\d ≠ 400: '
  - why: nor a binding without a node
    line: '^Binding \S+ code 500 ≠ 422: \[?target\.'
  - why: kube-apiserver panics
    line: ' code 599 ≠ 4\d\d: '
  - why: Go tells an empty list or map from one that is unset, and counts that as a change; Balsa does not
    line: '^\S+ \S+\+empty\S* (object\.(managedFields|metadata\.generation)|.*(immutable|claims may not be set))'
  - why: what these subresources drop gets no manager; in Kubernetes the writer owns it
    line: '^Pod \w+/(resize|ephemeralcontainers)\S* object\.managedFields'
  - why: Balsa has it, though its gate is closed by default
    line: '^StatefulSet .*rollingUpdate\.maxUnavailable'
  - why: pods of a node without namespaces have such addresses
    line: 'subsets\S+ .*loopback range|endpoints\S+ .*loopback range'
  - why: Kubernetes lets a number that is too large wrap around in these patches; Balsa refuses it
    line: ' (strategic|apply)\S* .*(Invalid value: -2147483648: |cannot unmarshal number 2147483648 into)'
  - why: a configuration that cannot be decoded is refused before its conflicts are looked for
    line: ' apply\S* code 409 ≠ 400: .* ≠ .*(cannot be handled as a|failed to create typed patch object)'
  - why: Go's YAML has no keys of more than 1024 characters
    line: ' apply\S* code 400 ≠ \d+: error decoding YAML: .*did not find expected '','' or ''}'''
  - why: Balsa merges into a map of lists
    line: ' strategic\S* code 500 ≠ (200|422): merging an object in json but data type is not struct'
  - why: Balsa brings a default storage class
    line: '^PersistentVolumeClaim create\S* object\.spec\.storageClassName: absent ≠ standard$'
  - why: what a write of the status drops gets no manager; in Kubernetes the writer owns it
    line: '^Thing \w+/status\S* object\.managedFields\[[^]]*\] /metadata/'
  - why: a resize may not change a container's claims; Kubernetes overlooks them
    line: '^Pod \w+/resize\S* (cause|code 200 ≠ 422:) spec FieldValueForbidden Forbidden: only cpu and memory resources are mutable'
  - why: a patch without an apiVersion means the object's; Kubernetes then finds none of its fields
    line: '(code 422 ≠ 200: patch .*unknown field \\?"metadata\\?"|code 400 ≠ 200: the name of the object .* was undeterminable)'
  - why: a patch's order that names fewer items is no error
    line: ' strategic\S* code 500 ≠ 200: The order in patch list'
  - why: Kubernetes keeps no managed fields of an object that its converter of types cannot read
    line: '^Thing \S+ object\.managedFields: none at all ≠ some$'
  - why: a malformed list in a patch is no 500
    line: ' strategic\S* code 500 ≠ 422: list element types are not identical'
  - why: a port that is there twice is reported once; Kubernetes first gives both one node port, and reports that too
    line: '^Service create\+keys cause spec\.ports\[\d+\]\.nodePort FieldValueDuplicate .*: seen ≠ absent$'

# Balsa's faults.
open:
  - why: an empty list is taken for an unset one
    line: '^\S+ \S+\+empty\S* .*resizePolicy FieldValueForbidden .*Ephemeral Container'
  - why: who owns the items of a keyed list that has a key twice, or none
    line: '^\S+ \S+\+keys object\.managedFields'
  - why: the words for a value of the wrong type, which name Go's types
    line: '(message:|text patch) .*(cannot unmarshal|cannot restore|unrecognized type|cannot convert|parsing time).* ≠ .*(cannot unmarshal|parsing time)'
  - why: a patch that names another UID is a conflict, as an update is; Balsa's controllers count on it
    line: ' code 422 ≠ 409: .*metadata\.uid: Invalid value: .*field is immutable.* ≠ .*Precondition failed: UID'
  - why: no warning of an unknown field whose value is null
    line: ' warning .*unknown field \\.(\S+\.)?(-|-1|0|7|a)\\.\": seen ≠ absent$'
  - why: a quantity loses its plus sign
    line: 'object\S+: \+1 ≠ 1$'
  - why: expressions of admission are compiled only once all else is valid
    line: 'cause \S+[eE]xpression FieldValueInvalid .*(compilation failed|must evaluate to).*: seen ≠ absent$'
  - why: and so is the label for admin access looked at
    line: 'cause \S+\.adminAccess FieldValueForbidden .*: seen ≠ absent$'
  - why: an applied custom object is checked for types only once it is merged, and a built-in one may have a key twice or none
    line: '^(Thing apply\S* code 500 ≠ (200|409|422)|\S+ apply\S*\+keys code 500 ≠ (200|409|422)): failed to create typed patch object'
  - why: an applied null is dropped from a custom object, where Kubernetes refuses it
    line: '^Thing apply\S* code 422 ≠ 200: (\S+ FieldValueTypeInvalid Invalid value: "null"|<nil> .*some validation rules were not checked)'
  - why: an empty list or map is taken for an unset one
    line: '^\S+ \S+\+empty\S* .*\.(resources|restartPolicyRules|ports|resizePolicy) FieldValueForbidden .*Ephemeral Container(: seen ≠ absent)?$'
  - why: the keys of managed fields are sorted as texts, also where they are numbers
    line: '^Thing \S+ object\.managedFields\[[^]]*\] in order: .*(v:-?\d|\"port\":)'
  - why: the value is printed otherwise
    line: '^(FlowSchema \S+ text spec\.distinguisherMethod\.type|CertificateSigningRequest \S+ text spec\.request) \S+: \w+ value: …'
  - why: autoscaling/v1 does not repeat the utilization in an annotation
    line: '^HorizontalPodAutoscaler .*autoscaling\.alpha\.kubernetes\.io/current-metrics: .* ≠ absent$'
  - why: a topology that is dropped does not count as a generation
    line: '^EndpointSlice \S+ object\.metadata\.generation: '
  - why: all causes come at once; Kubernetes reports those of a service's addresses first and alone
    line: '^Service \S+ cause spec\.(clusterIPs|ipFamilies)\[\d\] FieldValueInvalid .*(may not change once set|can not be unset): absent ≠ seen$'
  - why: a definition whose group or plural changes is also told that its name is wrong
    line: '^CustomResourceDefinition (?!create)\S+ cause metadata\.name .*must be spec\.names\.plural.*: absent ≠ seen$'
  - why: a node's status keeps the obsolete config
    line: '^Node \S+ (object\.status\.config: absent ≠|object\.managedFields\[.*\] /(status/config|spec/configSource)|message: .*\.spec\.configSource)'
  - why: a name of a volume is validated in an update too
    line: '^VolumeAttachment (?!create)\S+ cause spec\.source\.persistentVolumeName FieldValueInvalid .*: absent ≠ seen$'
  - why: unknown fields are named in another order
    line: 'text patch \S+ .*strict decoding error: unknown field \S+, unknown field .* ≠ .*strict decoding error: unknown field \S+, unknown'
  - why: a JSON patch that copies from nowhere makes such a field, too
    line: ' json\S* .*strict decoding error: unknown field \\?"(\S+\.)?(-|-1|0|7|a)\\?"(: seen ≠ absent)?$'
  - why: an empty object or list in a field for any JSON is taken for an unset one
    line: '^ControllerRevision \S+ (code 20\d ≠ 422:|text) data .*data is mandatory$'
  - why: the words for wrong base64 lack their beginning
    line: 'text patch .*error decoding from json: illegal base64 data .* ≠ .*illegal base64 data'
  - why: an attacher's name is validated in an update too
    line: '^VolumeAttachment (?!create)\S+ cause spec\.attacher FieldValueInvalid .*: absent ≠ seen$'
  - why: a review of a token answers without the status that it was sent
    line: '^TokenReview create\S* object\.status\.(user\.\w+|audiences): .* ≠ absent$'
  - why: a definition is not told that a storage version with a wrong name is not stored
    line: '^CustomResourceDefinition \S+ cause status\.storedVersions .*must have the storage version .*: seen ≠ absent$'
  - why: what is wrong in a junctor of a schema has more causes
    line: '^CustomResourceDefinition \S+ cause \S+\.(allOf|anyOf|oneOf|not)\b\S* .*(to be structural|not supported): absent ≠ seen$'
  - why: and so has a field that only a junctor names
    line: '^CustomResourceDefinition \S+ cause \S+ FieldValueRequired .*because it is defined in .*: absent ≠ seen$'
  - why: an empty list of policies is taken for an unset one, which has a default
    line: '^HorizontalPodAutoscaler .* spec\.behavior\.scale(Up|Down)\.policies FieldValueRequired '
  - why: Kubernetes warns of a directive in an item that a strategic patch adds
    line: ' strategic\S* warning .*unknown field \S+\$(retainKeys|patch|setElementOrder\S*|deleteFrom\S*)\\"": seen ≠ absent$'
  - why: what Go writes as null in place of an empty list has no owner
    line: ' object\.managedFields\[[^]]*\] (/endpoints|/spec/limits|\S+/podFailurePolicy/rules): owned ≠ absent$'
  - why: an empty overhead is taken for none
    line: '^Pod create\+empty\S* code 403 ≠ \d+: .*Pod Overhead set without corresponding RuntimeClass'
  - why: a node's topologyKeys, which Go writes as null, have other owners
    line: '^CSINode \S+ (message: .*\.topologyKeys|object\.managedFields\[[^]]*\] /spec/drivers: absent ≠ owned$)'
  - why: a default is validated against junctors and formats otherwise, and its path begins without a dot
    line: '^CustomResourceDefinition \S+ (cause|text) \S+\.default\b\S* \S+ .*(must validate|must not validate|in body must be of type)'
  - why: an empty list in a schema is taken for a field that is set, or for one that is not
    line: '^CustomResourceDefinition \S+\+empty\S* .*(are allowed at the root of the schema if the status|items must be a schema object and not an array)'
  - why: an item whose merge key is null is refused as one without it
    line: ' strategic\S*\+keys code (200|422) ≠ 400: .* ≠ map: \{\} does not contain declared merge key'
  - why: the API version / is not taken for none
    line: ' code 20\d ≠ 400: None ≠ the API version in the data \(/\) '
  - why: a field that the strategy has dropped keeps an owner, and an apply meets it otherwise
    line: '^PersistentVolumeClaim apply\S* (object\.managedFields\[[^]]*\] /spec/dataSourceRef: absent ≠ owned$|message: - \.spec\.dataSourceRef\n)'
  - why: a default at the root of a schema may have unknown fields
    line: '^CustomResourceDefinition \S+ cause \S+\.default FieldValueInvalid .*must not have unknown fields: seen ≠ absent$'
  - why: an empty list of metrics, which Go writes as null, has no owner
    line: '^HorizontalPodAutoscaler \S+ object\.managedFields\[[^]]*\] /status/currentMetrics: owned ≠ absent$'
  - why: whether rules are evaluated depends on the schema's causes alone, not on those of the metadata
    line: '^Thing create\S* cause <nil> .*some validation rules were not checked.*: seen ≠ absent$'
  - why: an applied item of a keyed list may not have an unknown field, though the list preserves them
    line: '^Thing apply\S* code 200 ≠ 400: None ≠ .*\]\.\w+: field not declared in schema$'
