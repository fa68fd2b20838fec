"""Where the names of earlier releases are today. Plain data: every process imports it.

Moved a module? Add `old: new` to MODULES, and rename it in the other rows. A package's row covers its modules.
Moved or removed a function, class or method? Add it to NAMES; what today's code does not need lives here.
Changed its parameters? Add an adapter with the old ones to CALLS. `make test-upgrade` says what is missing.

NAMES and CALLS are keyed by today's module. A row points to `module:attribute`, or to `module` if the name is the
same there. The name `*` stands for all that a module has lost by becoming a package.
"""

MODULES = {
    "control_plane.apiserver.admission.policies.expressions": "control_plane.cel.policies.expressions",
    "control_plane.apiserver.admission.policies.names": "control_plane.cel.policies.names",
    "control_plane.apiserver.admission.policies.type_checking": "control_plane.cel.policies.type_checking",
    "control_plane.apiserver.admission.pod_resources": "control_plane.api.pod_resources",
    "control_plane.apiserver.admission.quota": "control_plane.api.quota",
    "control_plane.apiserver.authn.legacy_tokens": "control_plane.api.legacy_tokens",
    "control_plane.apiserver.authn.service_accounts": "control_plane.api.service_accounts",
    "control_plane.apiserver.cel": "control_plane.cel",
    "control_plane.apiserver.crd.cel_types": "control_plane.cel.schemas",
    "control_plane.apiserver.crd.formats": "control_plane.api.formats",
    "control_plane.apiserver.crd.patterns": "control_plane.api.patterns",
    "control_plane.apiserver.memory": "store.component.memory",
}

NAMES: dict[str, dict[str, str]] = {
    "control_plane.api.pod_resources": {"is_extended": "control_plane.api.validation.resources"},
}

CALLS: dict[str, dict[str, str]] = {}
