"""The times and sizes that the manual states are those of the code. The page of limits has tests of its own."""

from pathlib import Path

import pytest

from tests.support.constants import constant

DOCS = Path(__file__).parents[2] / "docs"
KIB = 2**10
MIB = 2**20
MINUTE = 60
DAY = 86400

# page → words on it → the value that they state, and the constant that has it
STATED = {
    "reference/configuration.md": {
        "on the node for two minutes": (
            2 * MINUTE,
            "balsa_launcher.lifecycle.nodes.node_removal:DRAIN_TIMEOUT_S",
        ),
        "0.6 of a CPU core": (0.6, "balsa_launcher.supervisor.autoscale:BUSY"),
        "CPU core for five seconds": (5, "balsa_launcher.supervisor.autoscale:ADD_AFTER_S"),
        "all the work for a minute": (MINUTE, "balsa_launcher.supervisor.autoscale:DRAIN_AFTER_S"),
    },
    "reference/networking.md": {
        "10,000 is added": (10_000, "balsa_control_plane.cloud.local.load_balancers:STEP")
    },
    "reference/security.md": {
        "10 years": (3650 * DAY, "balsa_certs.ca:CA_LIFETIME"),
        "the wall clock every 30 s": (30, "balsa_launcher.supervisor.loop:HOUSEKEEPING_S"),
    },
    "guides/monitoring.md": {
        "repeats within 10 s": (10, "balsa_store.raft.core.events:REPEAT_S"),
        "logged again once a minute": (MINUTE, "balsa_store.raft.core.events:REMIND_S"),
        "the last 64 entries": (64, "balsa_store.raft.core.view:MAX_ENTRIES"),
        "its last 16 terms": (16, "balsa_store.raft.core.view:MAX_TERMS"),
        "the last 32 of the messages": (32, "balsa_store.raft.core.events:MAX_EVENTS"),
    },
    "reference/store.md": {
        "segments of 16 MiB": (16 * MIB, "balsa_store.raft.config:Limits.segment_bytes"),
        "its value and 40 bytes": (40, "balsa_store.mvcc.sizes:RECORD_OVERHEAD_BYTES"),
        "A deletion counts 16 bytes": (16, "balsa_store.mvcc.sizes:DELETION_BYTES"),
        "takes about 256 bytes": (256, "balsa_store.mvcc.sizes:MEMORY_OVERHEAD_BYTES"),
        "Beyond 32 MiB of data": (32 * MIB, "balsa_base.program.scratch:LARGE_STATE_BYTES"),
        "a heartbeat every 100 ms": (0.1, "balsa_store.raft.config:HEARTBEAT_INTERVAL_S"),
        "64 MiB of WAL": (64 * MIB, "balsa_store.raft.config:Limits.snapshot_wal_bytes"),
    },
    "reference/test-kit.md": {
        "up to 20 s, so a test can kill": (20, "balsa_cluster.api:PATIENCE_S"),
        "takes longer than 300 s": (300, "balsa_cluster.balsa:TIMEOUT_S"),
    },
    "guides/benchmarking.md": {
        "for 2.5 s each": (2.5, "balsa_tools.bench.plan:TOUR_SECONDS"),
        "a quarter of the space": (0.25, "balsa_tools.bench.budget:ROOM_SHARE"),
    },
    "maintainers/benchmarks.md": {
        "Each namespace gets 3,000 pods": (3000, "balsa_tools.bench.cluster_load.shape:NAMESPACE_PODS"),
        "8 KiB of room for each pod": (8 * KIB, "balsa_tools.bench.cluster_load.phases:POD_BYTES"),
        "256 B": (256, "balsa_tools.bench.plan:VALUE_BYTES"),
        "a ConfigMap 1 KiB": (KIB, "balsa_tools.bench.objects:CONFIG_MAP_BYTES"),
        "`timeout` (10 s;": (10, "balsa_tools.bench.connection:REQUEST_TIMEOUT_S"),
        "60 s for a list": (60, "balsa_tools.bench.loads.api:LIST_TIMEOUT_S"),
    },
    "guides/chaos.md": {"20 times a second": (0.05, "balsa_tools.chaos.probes.store_check:PAUSE_S")},
    "reference/faults.md": {
        "silent for half a second": (0.5, "balsa_node.proxy.userspace_tcp:BACKEND_TIMEOUT_S"),
    },
    "guides/dashboard.md": {
        "or after an hour": (60 * MINUTE, "balsa_tools.dashboard.raft:CUT_S"),
        "the last ten minutes are kept": (10 * MINUTE, "balsa_tools.dashboard.machine:MAX_LOADS"),
        "their CPU time, once a second": (1, "balsa_tools.dashboard.machine:INTERVAL_S"),
        "20 times a second": (0.05, "balsa_tools.dashboard.probe:INTERVAL_S"),
    },
    "guides/troubleshooting.md": {
        "pause for up to 5 s": (5, "balsa_tools.snapshots.restore:LONGEST_PAUSE_S"),
        "a week by default": (7 * DAY, "balsa_node.agent.ended_logs:KEEP_S"),
    },
    "guides/operators.md": {
        "which is 2 s": (2, "balsa_tools.sweep.settings:Settings.settle_s"),
        "70 s, for a late retry": (70, "balsa_tools.sweep.settings:Settings.patience_s"),
    },
    "guides/restarts.md": {
        "silent for 50 seconds": (
            50,
            "balsa_control_plane.controllers.context:Options.node_monitor_grace_period_s",
        ),
        "get 7 s more": (7, "balsa_node.ingress.main:DRAIN_S"),
        "reconnect for 1 s": (1, "balsa_node.ingress.server:PARTING_S"),
        "does so after 1 s": (1, "balsa_node.proxy.shared_listener:_STICKY_NEGLECT_S"),
        "have waited for 0.2 s": (0.2, "balsa_node.proxy.shared_listener:_NEGLECT_S"),
        "still blocked after a minute": (MINUTE, "balsa_launcher.supervisor.rolling:TIMEOUT_S"),
    },
    "guides/several-machines.md": {
        "the network's MTU minus 50": (50, "balsa_node.network.overlay.peers:OVERHEAD_BYTES"),
        "an MTU of 1,500 bytes": (1500 - 50, "balsa_launcher.cluster_spec:MTU_BYTES"),
    },
    "guides/time-travel.md": {
        "writes the journal, once a second": (1, "balsa_control_plane.apiserver.recording.recorder:FLUSH_S"),
        "one a minute": (MINUTE, "balsa_control_plane.apiserver.recording.follower:HEARTBEAT_INTERVAL_S"),
    },
    "reference/machines.md": {
        "four times a second": (0.25, "balsa_node.runtime.process.shim.memory_watch:MIN_INTERVAL_S"),
        "down to every 2 s": (2, "balsa_node.runtime.process.shim.memory_watch:MAX_INTERVAL_S"),
    },
    "maintainers/adr/large-members.md": {
        "Beyond 4 MiB of data": (4 * MIB, "balsa_store.mvcc.compression:SMALL_STORE_BYTES"),
        "values of 512 bytes or more": (512, "balsa_store.mvcc.compression:SMALL_VALUE_BYTES"),
        "values of 64 bytes or more": (64, "balsa_store.mvcc.cold:SMALL_VALUE_BYTES"),
        "less free than 512 MiB": (512 * MIB, "balsa_base.program.scratch:SPARE_BYTES"),
    },
    "maintainers/adr/several-servers.md": {
        "does not finish within 180 s": (180, "balsa_launcher.lifecycle.starting.shared:FOLLOW_TIMEOUT_S"),
    },
}


@pytest.mark.parametrize("page", STATED)
def test_the_figures_of_a_page(page: str) -> None:
    text = " ".join((DOCS / page).read_text().split())
    assert [words for words in STATED[page] if words not in text] == []
    assert {name: constant(name) for _, name in STATED[page].values()} == {
        name: value for value, name in STATED[page].values()
    }
