"""Refuses changes of the keys that Kubernetes keeps in the store. Pure."""

from __future__ import annotations

from dataclasses import dataclass

from balsa_launcher.errors import ClusterError
from balsa_store.client import prefix_end

ALL_FOLLOWING = b"\0"  # as the end of a range
_SINGLE_KEYS = (b"compact_rev_key", b"balsa_format")


@dataclass(frozen=True, slots=True)
class Guard:
    """Protects the keys of the Kubernetes that has this `--etcd-prefix`. Without one it protects nothing."""

    prefix: str

    def check(self, key: bytes, range_end: bytes = b"") -> None:
        """Raise ClusterError if a key, or a range up to `range_end`, can hold one of Kubernetes' keys."""
        end = range_end or key + b"\0"
        for first, after in self._ranges():
            reaches_it = range_end == ALL_FOLLOWING or end > first
            if reaches_it and key < after:
                raise ClusterError(
                    f"this would change Kubernetes' own keys ({first.decode()}), which can break the cluster; "
                    "pass --force to do it anyway"
                )

    def _ranges(self) -> list[tuple[bytes, bytes]]:
        if not self.prefix:
            return []
        prefixes = (f"{self.prefix}{each}".encode() for each in ("/", ".balsa_"))
        return [
            *((each, prefix_end(each)) for each in prefixes),
            *((each, each + b"\0") for each in _SINGLE_KEYS),
        ]
