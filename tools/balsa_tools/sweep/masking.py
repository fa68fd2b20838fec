"""Keeps credentials and the values of Secrets out of the result of a sweep."""

from collections.abc import Sequence

from balsa_tools.evidence.mask import Mask
from balsa_tools.evidence.masked_result import REPLAY_FIELDS, masked
from balsa_tools.sweep.observer import MAX_SECRET_VALUES, Observer
from balsa_tools.sweep.outcome import Outcome

# These fields hold only Balsa's words and the names of objects, which --only and --accept have to match.
_NAMES = (
    *("fault", "lasting_name", "verdict", "cause", "writes", "mistake", "precondition"),
    *("kind", "subject", "path", "accepted", "unused_rights", "ruled_out"),
)


def mask_of(observers: Sequence[Observer]) -> Mask:
    """Return the mask for every Secret that has existed in the clusters of a sweep."""
    values = {value for observer in observers for value in observer.secret_values}
    return Mask(values if len(values) <= MAX_SECRET_VALUES else None)


def for_output(outcome: Outcome, observers: Sequence[Observer]) -> Outcome:
    return masked(outcome, mask_of(observers), (*REPLAY_FIELDS, *_NAMES))
