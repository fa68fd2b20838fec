"""The write strategy of each kind: which parts of an object a request may set, and which the server sets itself.

base.py          the generic rules (status apart from spec, generation) and the table of exceptions
hooks.py         what single kinds do on top: pods, jobs, namespaces, services …
certificates.py  the rules of CertificateSigningRequests
claims.py        the data source of PersistentVolumeClaims
devices.py       the rules of resource.k8s.io
service.py       the allocated values of Services
gated_fields.py  the fields that feature gates guard
label_keys.py    `matchLabelKeys` and `mismatchLabelKeys` of new pods
qos.py           a pod's QoS class
gates.py         drops the fields of disabled feature gates
fields.py        which field selectors a kind supports
scale.py         the scale subresource of the kinds that have one
"""

from balsa_control_plane.api.strategy.base import Strategy, strategy_for
from balsa_control_plane.api.strategy.fields import field_values, supported_fields, unsupported_field
from balsa_control_plane.api.strategy.scale import from_scale, to_scale

__all__ = [
    "Strategy",
    "field_values",
    "from_scale",
    "strategy_for",
    "supported_fields",
    "to_scale",
    "unsupported_field",
]
