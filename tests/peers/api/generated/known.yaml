# The differences that may stay. Each has its reason and a pattern for its lines, which `Pair.compare` writes:
# `Kind verb[/subresource][+peculiarity] what`, where `what` ends with what Kubernetes has, `≠`, and what Balsa has.
# With `last`, Kubernetes looks no further once it has found that cause, so Balsa may name more in the same refusal.
# With `gated`, the difference may stay only in an emulated release, whose later feature gates are off.
# edits.py explains the peculiarities, and ownership.py the notes behind a manager's name.

# Between kube-apiserver 1.34 and Kubernetes 1.36, with the file of 1.36 that shows it.
version:
  - why: 'api/resource/v1/types.go: the devices of a slice are omitempty'
    line: '^ResourceSlice \S+ object(\.spec\.devices: None ≠ absent$|\.managedFields\[[^]]*\] /spec/devices: )'
  - why: 1.34 keeps a request's tolerations without the gate DRADeviceTaints; 1.36 drops them (pkg/api/resourceclaimspec/util.go)
    line: '^ResourceClaim(Template)? \S+ object(\.spec)+\.devices\.requests\S+\.tolerations: .* ≠ absent$'
    gated: true
  - why: before 1.36, Kubernetes only warns of an IP address that programs read in different ways; Balsa always refuses it
    line: '(must not be an IPv4-mapped IPv6 address|must not have leading 0s|must not have bits set beyond the prefix length)(.*: absent ≠ seen)?$'
  - why: an older release refuses a later CEL library in the compiler's words, and at the path of its internal type
    line: 'undeclared reference to .* in Kubernetes 1\.\d+|^CustomResourceDefinition \S+ cause .*undeclared reference to .(all|exists|existsOne|transform\w+|sort\w*|slice|semver|isSemver|format|lists|x|k|v|i).'
  - why: 'pkg/registry/networking/servicecidr/strategy.go: a write of the object leaves the status alone'
    line: '^ServiceCIDR \w+(\+\w+)* object\.(status|managedFields\[.*\] /status)'
  - why: 'pkg/registry/resource/resourceclaim/strategy.go, and likewise: a write of the status owns no metadata'
    line: '^(ServiceCIDR|ResourceClaim) \w+/status\S* object\.managedFields\[.*\] /(metadata/|spec/cidrs|spec: )'
  - why: 'pkg/apis/resource/validation/validation.go: a spec that cannot change is not validated again'
    line: '^ResourceClaim(Template)? (?!create)\S+ cause spec\.\S+ .*: seen ≠ absent$'
  - why: 'the same file: a duplicate names the item, not its key'
    line: '^Resource(Claim|Slice)\w* \S+ cause \S+ FieldValueDuplicate '
  - why: 'the same file: counters are in slices of their own, and a wrong name is reported at the map'
    line: '^ResourceSlice .*(only one of `sharedCounters` or `devices`|must reference a counterSet|\.counters(\[.*\])? FieldValueInvalid)'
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
    line: '^ResourceSlice \S+ (cause|text) spec\.devices\[\d+\]\.(attributes|capacity)(\[.*\])? .*(C identifier|exactly one value|domain|name)'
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
    last: true
  - why: 'apiextensions-apiserver/pkg/apiserver/schema/cel/validation.go: as with any failed rule'
    line: '^(Thing|CustomResourceDefinition) \S+ text \S+ FieldValueDuplicate: Duplicate value: "(array|object|string|integer|number|boolean|)" ≠'
  - why: 'pkg/apis/core/validation/validation.go: a resize does not restart an init container that is no sidecar'
    line: '(cause|code 20\d ≠ 422:) \S+resizePolicy\[\d+\]\.restartPolicy .*for non-sidecar initContainers'
  - why: 'apimachinery/pkg/labels/selector.go: a set may have several empty values'
    line: ' list code 400 ≠ 200: unable to parse requirement: found ''\)'', expected: '','', or identifier'
  - why: 'pkg/apis/core/validation/validation.go: a container''s resource may be mapped to several requests'
    line: '^Pod \w+/status\S* cause status\.extendedResourceClaimStatus\.requestMappings\[\d+\]\.\w+ FieldValueDuplicate '
  - why: 'the same file: the resources of any init container can be resized'
    line: '^Pod \w+/resize\S* .*(resources for non-sidecar init containers are immutable|for init or sidecar containers are mutable: absent ≠ seen$)'
  - why: 'pkg/registry/networking/servicecidr/strategy.go: a write of the status owns no ranges, and meets no owner'
    line: '^ServiceCIDR apply/status\S* (code 409 ≠ (200|422)|message): Apply failed with 1 conflict: .*: \.spec\.cidrs ≠'
  - why: 'structured-merge-diff/v6/typed/remove.go: a map or list that an apply empties stays, and does not become null'
    line: '^Thing apply(?!\S*\+null)\S* ((cause|code 422 ≠ 200:) \S+ FieldValueTypeInvalid Invalid value: "null": \S* in body must be of type (object|array): "null"(: seen ≠ absent)?|object\S+: None ≠ (\{\}|\[\]))$'
    last: true
  - why: 'the same file: and so no such null keeps the rules from being evaluated'
    line: '^Thing apply(?!\S*\+null)\S* code 422 ≠ 200: <nil> .*some validation rules were not checked'
  - why: 'pkg/apis/batch/validation/validation.go: the resources of a suspended job may change'
    line: '^Job \S+\+suspended\S* (code 422 ≠ 200: spec\.template \S+ field is immutable|cause spec\.template \S+ field is immutable: seen ≠ absent)$'
  - why: 'apiextensions-apiserver/pkg/apiserver/validation/formats.go: a number keeps its format, which a wrong type then names'
    line: '^Thing \S+ text \S+ FieldValueTypeInvalid: .* must be of type (number|integer): .* ≠ .* must be of type (float|double|int32|int64): '
  - why: 'apiextensions-apiserver/pkg/registry/customresource/status_strategy.go: a write of the status owns no metadata'
    line: '^Thing \w+/status\S* object\.managedFields\[[^]]*\] /metadata/'
  - why: 'pkg/apis/core/validation/validation.go of 1.37: a resize may not change a container''s claims'
    line: '^Pod \w+/resize\S* (cause|code 200 ≠ 422:) spec FieldValueForbidden Forbidden: only cpu and memory resources are mutable'
  - why: 'pkg/apis/storage/validation/validation.go: an update validates the name of the volume too'
    line: '^VolumeAttachment (?!create)\S+ cause spec\.source\.persistentVolumeName FieldValueInvalid .*: absent ≠ seen$'
  - why: 'pkg/apis/storage/validation/validation.go: an update validates the attacher too'
    line: '^VolumeAttachment (?!create)\S+ cause spec\.attacher FieldValueInvalid .*: absent ≠ seen$'
  - why: 'apiextensions-apiserver/pkg/apiserver/validation/validation_test.go: a fraction for an integer has a second cause'
    line: '^Thing \S+ cause <nil> .*Checked value must be of type integer \(default format\) in \S+\](\.port)?: absent ≠ seen$'

# Kubernetes itself gives either answer.
by chance:
  - why: of a list that a patch both replaces and deletes from, Go takes the two in the random order of a map
    line: '^Service strategic\+addresses text spec\.clusterIPs .*first value must match `clusterIP` ≠ .*no more than one IP'
  - why: claims count as volumes in their own order, not in that of Go's maps
    line: '^StatefulSet \S+ (cause|text) spec\.template\.spec\.volumes\[[01]\]\.(name|persistentVolumeClaim\.claimName) FieldValue(Required|Invalid)'

on purpose:
  - why: an endpoint with a target may have a loopback address, as pods have on a node without network namespaces
    line: 'subsets\S+ .*loopback range|endpoints\S+ .*loopback range'
  - why: a swap capacity that a write of the status has stored does not block other changes
    line: '^Node (?!create)\S+ (cause|code 422 ≠ 200:) metadata\.nodeSwapStatus\.capacity '
  - why: a dry run checks the range of a node port; in Kubernetes only the real request does
    line: '^Service \S+ code 20\d ≠ 422: spec\.(ports\[\d+\]\.nodePort|healthCheckNodePort) .*provided port is not in the valid range'
  - why: Balsa brings a default storage class, as most clusters do; the bare kube-apiserver has none
    line: '^PersistentVolumeClaim create\S* object\.spec\.storageClassName: absent ≠ standard$'

# Known gaps. docs/maintainers/small-differences.md has those that no test finds.
gaps:
  - why: a wrong kind or version is explained without Go's schemes
    line: '(message:|text patch) .*(no kind .* is registered|unknown conversion|object provided is unrecognized|invalid object type).* ≠ .*(does not match the expected|Incorrect version)'
  - why: a null in a set is no 500, since validation refuses it as an empty value
    line: ' apply\S*\+null\S* code 500 ≠ 422: failed to create typed patch object .*an element that''s an explicit null ≠'
  - why: Kubernetes allocates a Service's addresses before it collects warnings, so its refusal has none
    line: '^Service \S+\+addresses warning .*: absent ≠ seen$'
  - why: kube-apiserver panics
    line: ' code 599 ≠ 4\d\d: '
  - why: Go tells an empty list or map from one that is unset, and counts that as a change; Balsa does not
    line: '^\S+ \S+\+empty\S* object\.(managedFields|metadata\.generation)'
  - why: what a closed gate drops from a status keeps its earlier manager; in Kubernetes it loses it
    line: '^Pod \w+/status\S* object\.managedFields\[.*\] /status/extendedResourceClaimStatus/'
  - why: what these subresources drop gets no manager; in Kubernetes the writer owns it
    line: '^Pod \w+/(resize|ephemeralcontainers)\S* object\.managedFields'
  - why: a configuration that cannot be decoded is refused before its conflicts are looked for
    line: ' apply\S* code 409 ≠ [45]00: .* ≠ .*(cannot be handled as a|failed to convert new object|failed to create typed patch object)'
  - why: Kubernetes keeps no managed fields of an object that its converter of types cannot read
    line: '^(Thing \S+|\S+ \S+\+keys\S*) object\.managedFields: none at all ≠ some$'
  - why: an applied field that is pruned changes nothing; Kubernetes counts a generation before it prunes
    line: '^Thing apply\S*\+unknown object\.metadata\.generation: '
  - why: a port that is there twice is reported once; Kubernetes first gives both one node port, and reports that too
    line: '^Service create\S*\+keys\S* cause spec\.ports\[\d+\]\.nodePort FieldValueDuplicate .*: seen ≠ absent$'
  - why: an update that repeats a node port is invalid; Kubernetes fails earlier, in its allocator, with a 500
    line: '^Service (?!create)\S+ code 500 ≠ 422: duplicate nodePort: '
  - why: the selector of a Scale names each value once; Kubernetes repeats a value that the workload repeats
    line: '^\S+ \w+/scale\S* object\.status\.selector: .*[(,]([\w.-]+),\1[,)].* ≠ '
  - why: an error quotes a string as it is; Kubernetes escapes < and > if the string has a Go type of its own, such as Protocol
    line: ' (text \S+ \w+: (\w+ value): "\\u003ca\\u003e"(.*) ≠ \2: "<a>"\3|cause \S+ \w+ \w+ value: "\\u003ca\\u003e".*: seen ≠ absent)$'
  - why: the keys of managed fields have < and > as they are; Kubernetes escapes them
    line: ' object\.managedFields\[[^]]*\] .*/[kv]:.*(\\u003ca\\u003e.*: owned ≠ absent|<a>.*: absent ≠ owned)$'
  - why: who removes a field takes all owners below it along; in Kubernetes those of fields that were never stored stay
    line: ' object\.managedFields\[[^]]*; missing\] .*: owned ≠ absent$'
  - why: an atomic list keeps its owner while its JSON stays the same; Kubernetes compares Go's values, in which 1000m is not 1
    line: ' object\.managedFields\[[^]]*; same list\] '
  - why: the time 0001-01-01T00:00:00Z is an unset one; Go keeps a pointer to it, and writes null
    line: '^\S+ \S+\+zero\S* (object\.\S+\.(lastPhaseTransitionTime|timeAdded): None ≠|object\.metadata\.generation: )'
  - why: a quantity has one spelling, so that equal ones compare equal; Go keeps a plus sign
    line: '(object\S+: \+1 ≠ 1$| text \S+ FieldValueInvalid: .*\+1\b.* ≠ [^+]*$)'
  - why: the keys of managed fields are in the order of structured-merge-diff; in a custom object Kubernetes sorts them as texts
    line: '^Thing \S+ object\.managedFields\[[^]]*\] in order: '
  - why: of several mistakes in an applied configuration, Balsa may name fewer, or name them in another order
    line: ' apply\S* message: failed to create typed patch object [^≠]*: errors:.* ≠ failed to '

# Balsa's faults.
open:
  - why: the words for a value of the wrong type, which name Go's types
    line: '(message:|text patch|text \S+\.default\b\S*\.metadata) .*(cannot unmarshal|cannot restore|unrecognized type|cannot convert|parsing time).* ≠ .*(cannot unmarshal|parsing time)'
  - why: a missing request is printed as an empty string, not as null
    line: '^CertificateSigningRequest \S+ text spec\.request \S+: \w+ value: …'
  - why: other causes for a default that fails a junctor or a format
    line: '^CustomResourceDefinition \S+ (cause|text) \S+\.default\b\S* \S+ .*(must validate|must not validate|in body must be of type)'
