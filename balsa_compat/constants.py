"""The released constants and type aliases that today's code no longer has, by the package that had them."""

from collections.abc import Callable, Iterator
from typing import Any

# store
LEADER_INTERVAL_S, ADDED_TIMEOUT_S, COMMIT_DELAY_S = 0.2, 5.0, 0.002
Check = Callable[[Any], bool]

# control_plane
Told = Callable[[int, str], Any]
Each = Callable[[Any], Iterator[Any]]
Encode = Callable[[str, Any], bytes]
CLOCK_SKEW_S, LOOK_TIMEOUT_S, LOOK_DELAY_S = 10, 5.0, 0.1
MAX_DURATION_NS, MAX_MESSAGE_CHARS, LOAD_PAGE_OBJECTS = (1 << 63) - 1, 5 * 1024, 1000
TAKES_MIXED, RANGES = "format", b"/registry/ranges/"
ACCESS_MODES = frozenset({"ReadWriteOnce", "ReadWriteOncePod"})
AGGREGATED_VERSIONS = ("v2", "v2beta1")
SCALE_GVK = ("autoscaling", "v1", "Scale")
JWKS_CONTENT_TYPE = "application/jwk-set+json"
DISCOVERY_CONTENT_TYPE = "application/json"
CACHE_CONTROL = "public, max-age=3600"
DEFAULT_HAND_SIZE = 8
NS_PER_S = 1_000_000_000
ACCEPTED_PROTOCOLS = "X-Accepted-Stream-Protocol-Versions"

# node
MAX_HEADER_BYTES, BUFFER_BYTES, WRITABLE_LAYER_BYTES = 64 * 1024, 256 * 1024, 1024**3
MAX_CONNECTIONS, MAX_DEPTH, MAX_FRAMES, POLL_S = 4096, 3, 64, 0.25
PR_CAPBSET_READ, MOUNT_ATTR_RDONLY = 23, 0x1
DEFAULT_ADDRESS, HEALTH = "172.30.0.1/24", "/healthz"
MESSAGE_UNKNOWN = "The container ended together with the pod's shim; its exit code is not known."
OWN_TMPFS, ROOT_KINDS = (("tmp", "1777"), ("run", "755"), ("var/tmp", "1777")), ("overlay", "tmpfs")

# cluster
COUNTS = ("stores", "apiservers", "schedulers", "controller_managers", "nodes")
MAX_HOLLOW_NODES, PROCESS_TAIL, SMALL_HOLES_BYTES = 10_000, 100, 24 * 1024
RENEW_INTERVAL_S, POLL_INTERVAL_S = 6 * 3600.0, 0.05
DIRECTORY, DEFAULT_NAMESPACE = "network", "default"
LEASES = {"scheduler": "kube-scheduler", "controller-manager": "kube-controller-manager"}
LEASE_FLAGS = (
    "--leader-elect-lease-duration=3s",
    "--leader-elect-renew-deadline=2s",
    "--leader-elect-retry-period=500ms",
)
IMAGE_REASONS = (
    "ErrImagePull",
    "ImagePullBackOff",
    "InvalidImageName",
    "ErrImageNeverPull",
    "ImageInspectError",
)
LEGEND = (
    "Green bars are answers, the higher the slower. Red stripes are failures. Amber bands are faults, with the "
    "number of their round. Dots are pods and nodes that came or became ready (green), or the reverse (red)."
)
STEPS_S = (1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 1800, 3600, 7200)
OF_NODES = ("pull", "egress", "proxy-mode")
OR_BOUNDS = ", or two bounds such as 2..4 between which it follows the load"
CUT_SHORT = (
    "new requests were answered throughout, so one was probably cut when its pod ended. "
    "Let open requests finish after SIGTERM, within the grace period."
)

# balsa_cluster
TIMESTAMP = "tag:yaml.org,2002:timestamp"

# The commands that `balsa store` had as a client in 0.6.0.
STORE_ACTIONS = ("put", "get", "del", "watch", "lease", "lock")
