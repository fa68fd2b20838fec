"""The supervisor's control socket: one JSON object a line, one answer a line, then the connection ends.

Each request is declared below, with its answer. An error answers {"error": "..."}; no request but `stop` ends the
supervisor. The socket is in the state directory, which only its owner can enter, and it outlives a supervisor that
is killed. Only the standard library is used, so that a cluster can be stopped where nothing is installed any more.
"""

from __future__ import annotations

import json
import socket
import time
from typing import Any, Literal, NotRequired, TypedDict

from cluster.errors import ClusterError, NotRunning
from cluster.home import Home
from store.component.overload import stretched

REQUEST_SIZE_LIMIT_BYTES = 64 * 1024
ANSWER_SIZE_LIMIT_BYTES = 64 * 1024 * 1024  # each process has its line in it, with all flags
TIMEOUT_S = 10.0
REQUEST_TIMEOUT_S = 1.0
ATTEMPTS = 3  # of a request whose supervisor dies
BACKLOG = 1024
SUPERVISOR = "supervisor"  # its own name, where a process is named

Message = dict[str, Any]


class Query(TypedDict):
    """status   → {"processes": [...], "network": "netns", "supervisor_pid": 42, ...}
    pending  → {"processes": [the names of those that differ from the plan, or are outdated]}
    renew    → {"restarted": [names]}, after a look at the certificates"""

    op: Literal["status", "pending", "renew"]


class Signal(TypedDict):
    """Send a signal, such as "SIGKILL" → {"pid": 42}. A paused process is resumed after `for_s`."""

    op: Literal["signal"]
    process: str
    signal: str
    for_s: NotRequired[float]


class Inject(TypedDict):
    """See cluster/faults/leases.py, as for the next."""

    op: Literal["inject"]
    fault: dict[str, Any]
    processes: list[str]
    for_s: float
    holder: NotRequired[int]


class Faults(TypedDict):
    op: Literal["heal", "faults"]
    ids: NotRequired[list[int]]


class Use(TypedDict):
    """Start a component that is started at its first use → {}."""

    op: Literal["use"]
    component: str


class Change(TypedDict):
    """Begin to start, replace or end a pending process → {}."""

    op: Literal["change"]
    process: str


class Start(TypedDict):
    """Start a helper of a command → {"pid": 42}."""

    op: Literal["start"]
    program: str
    argv: list[str]


class Freezing(TypedDict):
    """Take no process for hung while the process `holder` lives, which stops them on purpose → {}."""

    op: Literal["freezing"]
    holder: int


class Listener(TypedDict):
    """See cluster/supervisor/listeners.py, as for the next."""

    op: Literal["listen", "release"]
    pid: int
    address: str
    port: int
    kind: int
    namespace: str


class Handover(TypedDict):
    op: Literal["handover"]
    pid: int


class Upgrade(TypedDict):
    """Answer {}, then become this program; see cluster/supervisor/record.py."""

    op: Literal["upgrade"]
    argv: list[str]


class Stop(TypedDict):
    """Begin to stop everything → {}. With `now`, containers are killed without their stop signal."""

    op: Literal["stop"]
    now: NotRequired[bool]


Request = (
    Query | Signal | Inject | Faults | Use | Change | Start | Freezing | Listener | Handover | Upgrade | Stop
)


def call(home: Home, request: Request) -> Message:
    """Raises NotRunning when there is no supervisor, ClusterError with its words when it refuses."""
    try:
        answer = _exchange(home, json.dumps(request).encode() + b"\n")
    except (FileNotFoundError, NotADirectoryError, ConnectionError) as error:
        raise NotRunning(f"no cluster is running in {home.root}; `balsa up` starts one") from error
    except TimeoutError as error:
        raise ClusterError(f"the supervisor does not answer; its log is {home.log_of(SUPERVISOR)}") from error
    except OSError as error:
        raise ClusterError(f"cannot ask the supervisor of {home.root}: {error.strerror}") from error
    reply: Message = json.loads(answer)
    if "error" in reply:
        raise ClusterError(reply["error"])
    return reply


def _exchange(home: Home, line: bytes, attempts: int = ATTEMPTS) -> bytes:
    """Send the request again if the connection breaks. A successor that knows of a request answers it, so one that
    gets no answer is forgotten."""
    with socket.socket(socket.AF_UNIX) as connection:
        timeout_s = stretched(TIMEOUT_S)
        connection.settimeout(timeout_s)
        connection.connect(str(home.control))
        try:
            connection.sendall(line)
            return _read_line(connection, ANSWER_SIZE_LIMIT_BYTES, timeout_s)
        except ConnectionError:
            if attempts == 1:
                raise
    return _exchange(home, line, attempts - 1)


def listen(home: Home) -> socket.socket:
    """The supervisor's end. Only the holder of the lock calls it, so that an old socket file is stale."""
    home.control.unlink(missing_ok=True)
    listener = socket.socket(socket.AF_UNIX)
    listener.bind(str(home.control))
    listener.listen(BACKLOG)
    listener.setblocking(False)
    return listener


def serve_one(listener: socket.socket, handle: Any) -> None:
    """Accept a connection, answer its request. A slow or silent client costs about a second.

    The file descriptors in an answer's "descriptors" are sent along with it."""
    try:
        connection, _ = listener.accept()
    except OSError:
        return
    with connection:
        timeout_s = stretched(REQUEST_TIMEOUT_S)
        try:
            answer = _answer(handle, _read_line(connection, REQUEST_SIZE_LIMIT_BYTES, timeout_s))
            line = json.dumps(answer).encode() + b"\n"
            connection.settimeout(timeout_s)
            if descriptors := answer.get("descriptors"):
                socket.send_fds(connection, [line], descriptors)
            else:
                connection.sendall(line)
        except OSError:
            return


def _answer(handle: Any, line: bytes) -> Message:
    try:
        request = json.loads(line)
    except (ValueError, RecursionError):
        request = None
    if not isinstance(request, dict):
        return {"error": "the request is no JSON object"}
    try:
        answer: Message = handle(request)
    except ClusterError as error:
        return {"error": str(error)}
    return answer


def _read_line(connection: socket.socket, limit_bytes: int, timeout_s: float) -> bytes:
    """Return the first line: a successor repeats an answer that its predecessor may have sent."""
    data, deadline = b"", time.monotonic() + timeout_s
    while b"\n" not in data:
        if (left_s := deadline - time.monotonic()) <= 0:
            raise TimeoutError
        connection.settimeout(left_s)
        if not (piece := connection.recv(65536)):
            raise ConnectionResetError("closed before the end of the line")
        data += piece
        if len(data) > limit_bytes and b"\n" not in data:
            raise ConnectionResetError("line too long")
    return data.partition(b"\n")[0]
