"""The node's bounds are those that docs/reference/limits.md promises, and each leaves room for what the next
lets pass."""

from __future__ import annotations

import pytest

from certs.ca import LEAF_LIFETIME
from component_base.transport.http2_endpoint import CONNECTION_WINDOW_BYTES
from component_base.transport.http2_frames import MAX_FRAME_BYTES, MAX_WINDOW_BYTES
from control_plane.api.validation.config import MAX_BYTES as SECRET_BYTES
from control_plane.apiserver.http1.requests import MAX_HEAD_BYTES as API_HEAD_BYTES
from node.agent import cri_log, ended_logs, env_file, log_reader, node_shutdown, restart, static_pods
from node.agent import server as kubelet_api
from node.agent.plugins import cdi
from node.agent.streaming import over_websocket
from node.agent.streaming import server as streaming
from node.dns import forwarder
from node.dns import server as dns
from node.dns.corefile import reading, syntax
from node.images import (
    answers,
    archive,
    client,
    containerd,
    engines,
    manifest,
    pull,
    registry,
    stream,
    tar,
    tree,
    unpack,
    web,
    worker,
)
from node.ingress import router
from node.ingress.http2 import connection as http2
from node.ingress.http2 import relay as http2_relay
from node.ingress.proxy import client_side, exchange, message, mirror, server_side
from node.machine import reachability
from node.network import links, relay
from node.network.egress import tcp, udp
from node.network.netfilter import batch, held_packets
from node.network.overlay import relay as overlay_relay
from node.proxy import balancer, nft_table, refusals, userspace_udp
from node.registry import repositories
from node.runtime.process import exec_output, pumps, spec
from node.runtime.process.shim import attachment, clients, container, logs, processes, spawner
from tests.store.limits_page import figures, misfits

PROMISED = {
    "a Corefile": [syntax._MAX_DIRECTIVES, syntax._MAX_DEPTH, *reading._MOST.values()],
    "unanswered pings to a joined machine, one every 2 s": [reachability.MOST_MISSES],
    "life of a real kubelet's certificate": [LEAF_LIFETIME.total_seconds()],
    "pushes to the registry": [
        repositories.MAX_DOCUMENT_BYTES,
        unpack.MAX_LAYER_BYTES,
        repositories.MAX_UPLOADS,
        repositories.MAX_UNPACKING,
    ],
    "Logs of terminated pods": [ended_logs.LIMIT_BYTES, ended_logs.LIMIT_PODS],
    "logs of a container's earlier attempts": [ended_logs.EARLIER_LIMIT_BYTES],
    "connections of clients |": [client_side.MAX_CONNECTIONS],
    "Header size at the ingress": [message.MAX_HEAD_BYTES],
    "time for the headers of a request": [client_side.HEAD_TIMEOUT_S],
    "Time until a response starts": [router.ANSWER_TIMEOUT_S],
    "time between two requests": [client_side.IDLE_TIMEOUT_S],
    "HTTP/2: streams of a connection": [http2.MAX_STREAMS, http2.MAX_HEADER_BYTES],
    "endpoints that are tried for one request": [exchange.MAX_ATTEMPTS],
    "mirrored requests at once": [mirror.MAX_MIRRORED, mirror.TIMEOUT_S],
    "Data outside volumes if the state directory is on overlayfs": [spec.MEMORY_LAYER_BYTES],
    "processes of a container": [processes.MAX_WALK],
    "layers of an image": [manifest.MAX_LAYERS],
    "one layer of an image": [unpack.MAX_LAYER_BYTES, tree.MAX_ENTRIES],
    "a PAX header or long name": [tar.MAX_HEADER_BYTES, archive.MAX_MEMBERS, archive.MAX_DOCUMENTS_BYTES],
    "manifest of a pulled image": [registry.MAX_MANIFEST_BYTES, registry.MAX_CONFIG_BYTES],
    "an image archive, unpacked": [archive.MAX_ARCHIVE_BYTES, archive.MAX_DOCUMENT_BYTES],
    "time for an answer of Docker": [engines.TIMEOUT_S],
    "time for an answer of Docker, Podman or containerd": [containerd.TIMEOUT_S],
    "pause that a registry asks for": [answers.MAX_RETRY_WAIT_S],
    "pulls of a node at once": [client.MAX_PULLS, pull.MAX_DOWNLOADS],
    "retries of a request that a registry answers with 408, 429, 500, 503 or 504": [answers.MAX_RETRIES],
    "a registry that has answered": [web.PROGRESS_TIMEOUT_S],
    "Container log size": [logs.MAX_FILES, logs.MAX_BYTES],
    "a line of a container's log": [logs.MAX_LINE_BYTES],
    "a file of environment variables": [env_file.MAX_FILE_BYTES],
    "exec, attach and port-forward at one node": [
        streaming.MAX_CONNECTIONS,
        over_websocket.MAX_MESSAGE_BYTES,
    ],
    "backoff before a failing container": [restart.INITIAL_BACKOFF_S, restart.MAX_BACKOFF_S],
    "time for containers to stop": [node_shutdown.GRACE_S],
    "static pods of a node": [static_pods.MAX_FILES, static_pods.MAX_FILE_BYTES],
    "a CDI file": [cdi.MAX_FILE_BYTES],
    "endpoints of one port of a service": [nft_table.MAX_BACKENDS],
    "clients whose session affinity": [nft_table.MAX_CLIENTS, balancer.MAX_CLIENTS],
    "pairs of a pod and a service's port": [refusals.MAX_PAIRS],
    "connections that a node's agent proxies": [relay.MAX_CONNECTIONS],
    "UDP clients that a node's agent serves": [userspace_udp.MAX_FLOWS],
    "egress connections of one node": [tcp.MAX_CONNECTIONS, tcp.MAX_BEGINNING],
    "egress UDP flows": [udp.MAX_FLOWS, udp.FLOW_TIMEOUT_S],
    "time for which an upstream DNS answer": [forwarder.MAX_AGE_S],
    "queries to upstream DNS servers": [forwarder.MAX_ASKED],
    "DNS connections by TCP": [dns.MAX_CONNECTIONS, dns.IDLE_TIMEOUT_S],
}


def test_the_page_of_limits_is_true() -> None:
    assert {what: figures(what) for what in PROMISED} == PROMISED


C_INT = 2**31 - 1  # what setsockopt and read take
NESTED = {
    "a line of output on its way to `kubectl logs`": [
        logs.MAX_LINE_BYTES,
        container.READ_BYTES,
        cri_log.MAX_LINE_BYTES,
        logs.MAX_BYTES,
    ],
    "the last lines of a log": [logs.MAX_LINE_BYTES, cri_log.BLOCK_BYTES, logs.MAX_BYTES],
    "a log that is followed": [logs.MAX_LINE_BYTES, log_reader.CHUNK_BYTES, logs.MAX_BYTES],
    "output on its way to `kubectl attach`": [
        logs.MAX_LINE_BYTES,
        attachment.MAX_BACKLOG_BYTES,
        attachment.MAX_PENDING_BYTES,
        over_websocket.MAX_MESSAGE_BYTES,
    ],
    "the streams of `kubectl exec`": [
        logs.MAX_LINE_BYTES,
        pumps.READ_BYTES,
        over_websocket.MAX_UNREAD_BYTES,
        exec_output.MAX_OUTPUT_BYTES,
    ],
    "a command on its way to a shim, with every character escaped": [
        logs.MAX_LINE_BYTES,
        spawner.MAX_MESSAGE_BYTES,
        clients.MAX_MESSAGE_BYTES,
        6 * kubelet_api.MAX_LINE_BYTES,
        clients.MAX_FILE_BYTES,
        C_INT,
    ],
    "a pull secret in base64": [SECRET_BYTES * 4 // 3, worker.MAX_LINE_BYTES, C_INT],
    "the headers of a file in a layer": [
        tar.MAX_NAME_CHARACTERS,
        2 * tar.MAX_HEADER_BYTES,
        tar.MAX_METADATA_BYTES,
        unpack.MAX_LAYER_BYTES,
    ],
    "a layer that is read": [tar.MAX_NAME_CHARACTERS, stream.CHUNK_BYTES, C_INT],
    "a refusal of a registry": [
        4 * answers.MAX_REASON_CHARACTERS,
        answers.MAX_REFUSAL_BYTES,
        client.MAX_LINE_BYTES,
        registry.MAX_MANIFEST_BYTES,
    ],
    "a request through the ingress": [
        message.MAX_HEAD_BYTES,
        client_side.MAX_EARLY_BYTES,
        server_side.BUFFER_BYTES,
        client_side.MAX_SURPLUS_BYTES,
    ],
    "a request by HTTP/2": [
        MAX_FRAME_BYTES,
        http2.STREAM_WINDOW,
        http2_relay.MAX_WAITING_BYTES,
        CONNECTION_WINDOW_BYTES,
        MAX_WINDOW_BYTES,
    ],
    "a packet to another machine": [links.MTU_BYTES, relay.BUFFER_BYTES, overlay_relay.BUFFER_BYTES, C_INT],
    "answers of DNS by TCP": [udp.MAX_DATAGRAM_BYTES, dns.MAX_UNREAD_BYTES, dns.BUFFER_BYTES, C_INT],
    "messages of netfilter": [
        held_packets.AT_ONCE * held_packets.RECEIVE_BYTES,
        held_packets.BUFFER_BYTES,
        batch.BUFFER_BYTES,
        C_INT,
    ],
}


@pytest.mark.parametrize("way", NESTED)
def test_what_one_layer_lets_pass_fits_into_the_next(way: str) -> None:
    assert misfits(NESTED[way]) == []


def test_the_kubelet_takes_every_command_that_the_api_server_passes_on() -> None:
    assert kubelet_api.MAX_LINE_BYTES == API_HEAD_BYTES
