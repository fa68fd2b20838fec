"""The bounds of the commands are those that docs/reference/limits.md promises."""

from __future__ import annotations

import pytest

from cluster import control
from cluster.application import answers, inventory
from cluster.bench import budget, chores, grpc, http1, key_space, namespace, tally
from cluster.chaos import changes, outcome, plan, probes, store_check
from cluster.cluster_file import reader
from cluster.commands import bench, kubeconfig
from cluster.components import component, hollow_node
from cluster.dashboard import applications, links, past, sessions
from cluster.faults import cable, kinds, slow_cable
from cluster.lifecycle import crash_loop, settings_trial, shared, up
from cluster.lifecycle.objects import _GONE_TIMEOUT_S, WAIT_S
from cluster.log_view import lines, remote
from cluster.past import journals
from cluster.saved import file, load
from cluster.snapshots import restore
from cluster.state import relocation, shared_settings
from cluster.supervisor import log_rotation, restarts, watchdog
from cluster.sweep import faults, injection, programs
from cluster.why import probe, urls
from component_base.program.overload import MOST_SLOWDOWN
from control_plane.api import machines, skipped_time
from node.network.links import MTU_BYTES
from store.api.service_parts import MAX_REQUEST_BYTES, QUOTA_BYTES
from store.raft import late
from tests.store.limits_page import figures, misfits

PROMISED = {
    "processes of one kind": [component.MAX_PROCESSES],
    "Length of one [time skip]": [skipped_time.MAX_SKIP_S],
    "Time jumps": [skipped_time.MAX_JUMPS],
    "life of a kubeconfig": [kubeconfig.USUAL_S, kubeconfig.LONGEST_S],
    "logins to the dashboard": [
        sessions.MAX_LINKS,
        sessions.LINK_LIFETIME_S,
        sessions.MAX_SESSIONS,
        sessions.SESSION_LIFETIME_S,
    ],
    "lines of a container on another machine": [remote.MAX_LINES],
    "Control-plane machines": [machines.MOST_SERVERS],
    "files that the shared settings": [shared_settings.MAX_FILES_BYTES],
    "a machine's trial of shared settings": [
        shared.FOLLOW_TIMEOUT_S,
        settings_trial.SILENCE_S,
        settings_trial.LEASE_S,
    ],
    "Simulated nodes": [hollow_node.MAX_NODES],
    "a cluster file |": [reader.MAX_BYTES],
    "wait of a cluster file's manifest": [WAIT_S],
    "wait of `balsa up` for an object": [_GONE_TIMEOUT_S, inventory._LOCK_TIMEOUT_S],
    "URLs that `balsa up`": [urls.MAX_TRIED, probe._TIMEOUT_S, probe._MAX_REDIRECTS],
    "retries of a URL": [answers._FAILING_S, answers._NOT_FOUND_S],
    "URLs on the dashboard": [applications._MAX_URLS, links._FRESH_S, links._MAX_AT_ONCE, links._MAX_KNOWN],
    "a saved cluster": [
        file.MAX_OBJECTS_BYTES,
        relocation.MAX_OBJECT_BYTES,
        load.MAX_VOLUME_BYTES,
        file.MAX_INDEX_BYTES,
    ],
    "Process log size": [log_rotation.LOG_SIZE_LIMIT_BYTES],
    "restarts of a process": [restarts.RESTART_DELAY_S, restarts.RESTART_DELAY_LIMIT_S],
    "silence of a process": [watchdog._SILENT_S],
    "each stage of `balsa up`": [up.START_TIMEOUT_S, MOST_SLOWDOWN],
    "the journal in an export": [journals.MAX_COPY_BYTES],
    "changes in the dashboard": [past.MAX_AUTHORED, past.MAX_HISTORY],
    "a run; one fault": [plan.MAX_MINUTES * 60, plan.MAX_ROUNDS, kinds.MAX_LEASE_S],
    "faults in a round": [plan.MAX_AT_ONCE, plan.MAX_CHECKS, kinds.MAX_DELAY_S],
    "offset of a clock": [kinds.MAX_OFFSET_S],
    "body of an answer that an HTTP check reads": [probes.MAX_BODY_BYTES],
    "outages of one check": [outcome.MAX_OUTAGES],
    "changes of pods and nodes": [changes.MAX_MARKS],
    "operations of the store in one history": [store_check.FULL_OPERATIONS],
    "what a slow network holds back": [slow_cable.MAX_HELD_BYTES, late.MAX_WAITING],
    "writes of one run": [injection.MAX_WRITES],
    "changes of the scenario": [faults.MAX_BREAKS],
    "what one measurement writes": [budget.LIMIT_BYTES],
    "clients; watchers": [bench.MAX_CLIENTS, bench.MAX_CLIENTS, bench.MAX_SIZE_BYTES],
    "objects or pods": [bench.MAX_OBJECTS, bench.MAX_RATE, bench.MAX_SECONDS, bench.MAX_WRITE_BYTES],
    "an answer that the generator keeps": [http1.MAX_BODY_BYTES, grpc.MAX_MESSAGE_BYTES],
    "points in a chart": [tally.MAX_SLICES, tally.MAX_ERROR_KINDS],
    "retries of a request of the cleanup": [chores.RETRY_S, namespace.REMOVAL_TIMEOUT_S],
}


def test_the_page_of_limits_is_true() -> None:
    assert {what: figures(what) for what in PROMISED} == PROMISED


PATH_BYTES = 4096
NESTED = {
    "the status of the largest cluster": [
        PATH_BYTES,
        control.REQUEST_SIZE_LIMIT_BYTES,
        control.REQUEST_SIZE_LIMIT_BYTES * component.MAX_PROCESSES,
        control.ANSWER_SIZE_LIMIT_BYTES,
        QUOTA_BYTES,
    ],
    "an object in a saved cluster": [
        MAX_REQUEST_BYTES,
        relocation.MAX_OBJECT_BYTES,
        file._MAX_ENTRY_BYTES,
        file.MAX_OBJECTS_BYTES,
    ],
    "writes of the tools": [
        PATH_BYTES,
        key_space.FILL_BYTES,
        restore.MAX_TRANSACTION_BYTES,
        MAX_REQUEST_BYTES,
    ],
    "a frame on a slow network": [
        MTU_BYTES,
        slow_cable.MAX_FRAME_BYTES,
        cable.BUFFER_BYTES,
        slow_cable.MAX_HELD_BYTES,
    ],
    "the last words of a process": [
        PATH_BYTES,
        programs.LOG_BYTES,
        crash_loop.TAIL_BYTES,
        up.MIN_FREE_BYTES,
        log_rotation.LOG_SIZE_LIMIT_BYTES,
    ],
    "a log that is read backwards": [PATH_BYTES, lines.BLOCK_BYTES, log_rotation.LOG_SIZE_LIMIT_BYTES],
}


@pytest.mark.parametrize("way", NESTED)
def test_what_one_layer_lets_pass_fits_into_the_next(way: str) -> None:
    assert misfits(NESTED[way]) == []


def test_those_who_count_on_the_quota_of_the_store_agree_with_it() -> None:
    assert key_space.DEFAULT_QUOTA_BYTES == file.MAX_OBJECTS_BYTES == QUOTA_BYTES
