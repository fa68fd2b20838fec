"""The write strategy of each kind: which parts of an object a request may set, and which the server sets itself."""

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
