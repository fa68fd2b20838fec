"""Tells the keys that Kubernetes keeps in a store from those of its other users. Pure."""

from collections.abc import Iterator

from balsa_store.client import prefix_end

DEFAULT_PREFIX = "/registry"  # of kube-apiserver
ALL_FOLLOWING = b"\0"  # as the end of a range
_SINGLE_KEYS = (b"compact_rev_key", b"balsa_format")


def ranges(prefix: str) -> list[tuple[bytes, bytes]]:
    """Return the key ranges of the Kubernetes that has this `--etcd-prefix`. An empty prefix means that there is no
    Kubernetes."""
    if not prefix:
        return []
    prefixes = (f"{prefix}{separator}".encode() for separator in ("/", ".balsa_"))
    return [
        *((start, prefix_end(start)) for start in prefixes),
        *((key, key + b"\0") for key in _SINGLE_KEYS),
    ]


def includes(prefix: str, key: bytes) -> bool:
    return any(first <= key < after for first, after in ranges(prefix))


def outside(prefix: str, key: bytes, range_end: bytes) -> Iterator[tuple[bytes, bytes]]:
    """Yield the parts of a range that have none of Kubernetes' keys, in order."""
    is_open = range_end == ALL_FOLLOWING
    for first, after in sorted(ranges(prefix)):
        end = first if is_open else min(first, range_end)
        if key < end:
            yield key, end
        key = max(key, after)
    if is_open or key < range_end:
        yield key, range_end
