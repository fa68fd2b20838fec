"""The settings of etcd 3.4 to 3.7 that `balsa store` does not have, by their names as flags.

A setting in `TUNING` has no effect here, and a member logs that. One in `LACKING` restricts access, changes a
guarantee or moves data, so a member refuses to start with it, whether it comes as a flag, a variable or a key of
the configuration file.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from balsa_base.program.upstream_flags import FALSE, TRUE, Lacking

TUNING = {
    "it only tunes etcd's files and memory": """
        max-snapshots max-wals backend-batch-interval backend-batch-limit backend-bbolt-freelist-type
        memory-mlock bootstrap-defrag-threshold-megabytes compaction-batch-limit compaction-sleep-interval
        experimental-backend-bbolt-freelist-type experimental-memory-mlock experimental-compaction-batch-limit
        experimental-bootstrap-defrag-threshold-megabytes experimental-compaction-sleep-interval
        experimental-txn-mode-write-with-shared-buffer experimental-stop-grpc-service-on-defrag
        experimental-enable-lease-checkpoint experimental-enable-lease-checkpoint-persist
        experimental-watch-progress-notify-interval feature-gates
    """,
    "Balsa's store needs TLS 1.3, whose cipher suites etcd does not restrict either": "cipher-suites",
    "Balsa always syncs its log": "unsafe-no-fsync",
    "it only tunes connections": """
        max-concurrent-streams grpc-keepalive-interval grpc-keepalive-timeout socket-reuse-port
        socket-reuse-address
    """,
    "it only matters between several members": """
        initial-election-tick-advance pre-vote strict-reconfig-check raft-read-timeout raft-write-timeout
        max-learners snapshot-catchup-entries downgrade-check-time compact-hash-check-time
        peer-skip-client-san-verification experimental-peer-skip-client-san-verification
        experimental-max-learners experimental-snapshot-catchup-entries experimental-snapshot-catch-up-entries
        experimental-downgrade-check-time experimental-initial-corrupt-check
        experimental-compact-hash-check-enabled experimental-compact-hash-check-time
        experimental-wait-cluster-ready-timeout next-cluster-version-compatible
    """,
    "it only tunes logs, profiles or traces": """
        debug log-format log-output log-outputs log-package-levels enable-log-rotation log-rotation-config-json
        warning-apply-duration warning-unary-request-duration experimental-warning-apply-duration
        experimental-warning-unary-request-duration enable-pprof enable-distributed-tracing
        distributed-tracing-address distributed-tracing-service-name distributed-tracing-instance-id
        distributed-tracing-sampling-rate experimental-enable-distributed-tracing
        experimental-distributed-tracing-address experimental-distributed-tracing-service-name
        experimental-distributed-tracing-instance-id experimental-distributed-tracing-sampling-rate
    """,
    "it only tunes a feature that another flag turns on": """
        discovery-fallback discovery-proxy discovery-srv-name discovery-dial-timeout discovery-request-timeout
        discovery-keepalive-time discovery-keepalive-timeout discovery-insecure-transport
        discovery-insecure-skip-tls-verify discovery-cert discovery-key discovery-cacert discovery-user
        discovery-password proxy-failure-wait proxy-refresh-interval proxy-dial-timeout proxy-write-timeout
        proxy-read-timeout self-signed-cert-validity v2-deprecation
    """,
}
LACKING = (
    Lacking("discovery discovery-srv discovery-token discovery-endpoints", "Balsa does not discover members"),
    Lacking("enable-v2 experimental-enable-v2v3", "Balsa has no v2 API", ("", *FALSE)),
    Lacking("proxy", "Balsa has no v2 proxy", ("", "off", *FALSE)),
    Lacking(
        "auto-tls peer-auto-tls", "Balsa makes no certificates for these listeners; give it files", FALSE
    ),
    Lacking("client-crl-file peer-crl-file", "Balsa reads no lists of revoked certificates"),
    Lacking(
        "client-cert-allowed-hostname peer-cert-allowed-cn peer-cert-allowed-hostname",
        "Balsa cannot restrict the names in certificates",
    ),
    Lacking(
        "client-cert-file client-key-file peer-client-cert-file peer-client-key-file",
        "Balsa has no separate certificate for the connections that it opens",
    ),
    Lacking("tls-max-version", "Balsa's store always needs TLS 1.3", ("", "tls1.3")),
    Lacking("tls-min-version", "Balsa's store always needs TLS 1.3", ("", "tls1.2", "tls1.3")),
    Lacking("host-whitelist", "Balsa does not restrict host names", ("", "*")),
    Lacking("auth-token", "Balsa has only simple tokens", ("simple",)),
    Lacking("listen-client-http-urls", "Balsa serves its API at --listen-client-urls only"),
    Lacking("enable-grpc-gateway", "Balsa cannot turn the JSON gateway off", TRUE),
    Lacking("bcrypt-cost", "Balsa hashes passwords with a cost of 10", [str(cost) for cost in range(11)]),
    Lacking("wal-dir", "Balsa keeps the log in --data-dir"),
)
_LACKING_BY_NAME = {name: lacking for lacking in LACKING for name in lacking.names.split()}
_TUNING_NAMES = frozenset(" ".join(TUNING.values()).split())


def sift(argv: Sequence[str], own_flags: Collection[str]) -> tuple[list[str], list[str]]:
    """Divide a command line of etcd into the words for the member's own parser, and the flags without an effect.

    As in Go, a flag may have one dash. Raises ValueError for a setting that a member must not ignore.
    """
    words: list[str] = []
    without_effect: list[str] = []
    rest = list(argv)
    while rest:
        word = rest.pop(0)
        name, has_value, value = word.lstrip("-").partition("=")
        if not word.startswith("-"):
            words.append(word)
        elif f"--{name}" in own_flags:
            words.append(f"--{word.lstrip('-')}")
        elif name in _TUNING_NAMES or is_lacking(name):
            if not has_value:  # etcd takes no positional arguments, so a following word is this flag's value.
                value = rest.pop(0) if rest and not rest[0].startswith("-") else "true"
            if reason := refusal(name, value):
                raise ValueError(f"--{name} is refused: {reason}")
            without_effect.append(f"--{name}")
        else:
            words.append(word)  # The parser reports it.
    return words, without_effect


def refusal(name: str, value: str) -> str | None:
    """Return why a member cannot honour this setting, or None if it can or the setting is not in `LACKING`."""
    lacking = _LACKING_BY_NAME.get(name)
    return None if lacking is None or value.lower() in lacking.harmless else lacking.reason


def is_lacking(name: str) -> bool:
    return name in _LACKING_BY_NAME
