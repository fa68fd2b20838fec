"""The functions of Kubernetes' CEL environment.

standard CEL  standard, operators, conversions, times
extensions    strings, lists, sets, optionals
Kubernetes    regex, urls, network with addresses, quantities, semver, formats
"""

from balsa_control_plane.cel.functions import Library
from balsa_control_plane.cel.library import (
    conversions,
    formats,
    lists,
    network,
    operators,
    optionals,
    quantities,
    regex,
    semver,
    sets,
    standard,
    strings,
    times,
    urls,
)

_AREAS = (
    operators,
    standard,
    conversions,
    times,
    strings,
    lists,
    regex,
    sets,
    optionals,
    urls,
    network,
    quantities,
    semver,
    formats,
)
STANDARD = Library(*(area.LIBRARY for area in _AREAS))
