"""The supervisor's control socket: one JSON object a line, one answer a line, then the connection ends.

    {"op": "status"}                              → {"processes": [...], "network": "netns", ...}
    {"op": "signal", "process": "store-1", "signal": "SIGKILL"}   → {}
                         … "SIGSTOP", "for_s": 5}   → {"pid": 42}, and it is resumed by then
    {"op": "inject" | "heal" | "faults", …}       see cluster/faults/leases.py
    {"op": "stop", "now": false}                  → {} and the supervisor begins to stop everything; with `now`,
                                                    containers are killed without their stop signal

An error answers {"error": "..."}. The socket is in the state directory, which only its owner can enter.
Only the standard library is used, so that a cluster can be stopped where nothing is installed any more.
"""

from __future__ import annotations

import json
import socket
from typing import Any

from cluster.errors import ClusterError, NotRunning
from cluster.home import Home
from store.component.overload import stretched

REQUEST_SIZE_LIMIT_BYTES = 64 * 1024
ANSWER_SIZE_LIMIT_BYTES = 64 * 1024 * 1024  # each process has its line in it, with all flags
TIMEOUT_S = 10.0
REQUEST_TIMEOUT_S = 1.0

Message = dict[str, Any]


def call(home: Home, request: Message) -> Message:
    """Raises NotRunning when there is no supervisor, ClusterError with its words when it refuses."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(stretched(TIMEOUT_S))
        try:
            connection.connect(str(home.control))
            connection.sendall(json.dumps(request).encode() + b"\n")
            answer = _read_line(connection, ANSWER_SIZE_LIMIT_BYTES)
        except (FileNotFoundError, NotADirectoryError, ConnectionError) as error:
            raise NotRunning(f"no cluster is running in {home.root}; `balsa up` starts one") from error
        except TimeoutError as error:
            raise ClusterError(
                f"the supervisor does not answer; its log is {home.log_of('supervisor')}"
            ) from error
        except OSError as error:
            raise ClusterError(f"cannot ask the supervisor of {home.root}: {error.strerror}") from error
    reply: Message = json.loads(answer)
    if "error" in reply:
        raise ClusterError(reply["error"])
    return reply


def listen(home: Home) -> socket.socket:
    """The supervisor's end. Only the holder of the lock calls it, so that an old socket file is stale."""
    home.control.unlink(missing_ok=True)
    listener = socket.socket(socket.AF_UNIX)
    listener.bind(str(home.control))
    listener.listen(16)
    listener.setblocking(False)
    return listener


def serve_one(listener: socket.socket, handle: Any) -> None:
    """Accept a connection, answer its request. A client that sends nothing costs about a second."""
    try:
        connection, _ = listener.accept()
    except (BlockingIOError, ConnectionError):
        return
    with connection:
        connection.settimeout(stretched(REQUEST_TIMEOUT_S))
        try:
            request = json.loads(_read_line(connection, REQUEST_SIZE_LIMIT_BYTES))
            connection.sendall(json.dumps(_answer(handle, request)).encode() + b"\n")
        except (OSError, ValueError):
            return


def _answer(handle: Any, request: Message) -> Message:
    try:
        answer: Message = handle(request)
    except ClusterError as error:
        return {"error": str(error)}
    return answer


def _read_line(connection: socket.socket, limit_bytes: int) -> bytes:
    data = b""
    while not data.endswith(b"\n"):
        piece = connection.recv(65536)
        if not piece:
            raise ConnectionResetError("closed before the end of the line")
        data += piece
        if len(data) > limit_bytes and not data.endswith(b"\n"):
            raise ConnectionResetError("line too long")
    return data
