"""Skips the validation of a pod's spec if another replica of its template has already passed it.

Replicas have the same spec, except for the random name of their token's volume, and the host name or the node
that some controllers give each. Only a spec without findings is remembered, so every finding is worded for the spec
at hand.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Generic, TypeVar

import orjson

from control_plane.api import feature_gates

T = TypeVar("T")
Spec = Mapping[str, Any]

_MAX_SPECS = 2048  # only a digest of each spec is kept
_OF_ONE_REPLICA = frozenset({"hostname", "nodeName", "affinity"})
_TOKEN_VOLUME = re.compile(rb'"kube-api-access-[a-z0-9]{5}"')


class OncePerTemplate(Generic[T]):
    """Remembers the specs that passed a check.

    `check` may depend only on the spec and the emulated release; the path only appears in its findings. `check_own`
    gets a spec with only the fields in which replicas differ. It must find all that `check` finds in those, and no
    other field may bear on that.
    """

    def __init__(
        self,
        check: Callable[[str, Spec], Iterable[T]],
        check_own: Callable[[str, Spec], Iterable[T]] | None = None,
    ) -> None:
        self._check = check
        self._check_own = check_own
        self._passed: set[tuple[bytes, int]] = set()

    def __call__(self, path: str, spec: Spec) -> Iterator[T]:
        common, is_suspect = spec, False
        if self._check_own is not None and (
            own := {key: spec[key] for key in _OF_ONE_REPLICA if key in spec}
        ):
            common = {key: value for key, value in spec.items() if key not in own}
            is_suspect = bool(list(self._check_own(path, own)))
        key = hashlib.sha256(_template_of(common)).digest(), feature_gates.emulated_minor()
        if key in self._passed and not is_suspect:
            return
        findings = list(self._check(path, spec))
        if not findings:
            if len(self._passed) >= _MAX_SPECS:
                self._passed.clear()
            self._passed.add(key)
        yield from findings


def _template_of(spec: Spec) -> bytes:
    """Return a pod spec as JSON with its token volume's random name masked, so that the specs of replicas are
    equal. Nothing is masked if another name begins with `kube-api-access-` too."""
    whole = orjson.dumps(spec)
    if not (name := _TOKEN_VOLUME.search(whole)):
        return whole
    renamed = whole.replace(name[0], b"\0")
    return whole if b"kube-api-access-" in renamed else renamed
