"""Asks a service without pause which of two servers it leads to: `python service_load.py OWN_ADDRESS SERVICE`.

It is both servers itself. The first line that it prints has their ports; then comes one for each change: the port
that answers now, and when the other one has been reached for the last time (of the clock that all processes share).
Standard library only, so that it starts anywhere.
"""

from __future__ import annotations

import json
import socket
import sys
import threading
import time

TIMEOUT_S = 1.0


def serve(listening: socket.socket) -> None:
    answer = str(listening.getsockname()[1]).encode()
    while True:
        connection, _ = listening.accept()
        with connection:
            connection.sendall(answer)


def ask(address: str) -> int:
    """0: nobody answers."""
    try:
        with socket.create_connection((address, 80), TIMEOUT_S) as connection:
            return int(connection.recv(10) or 0)
    except OSError:
        return 0


def main() -> None:
    own, service = sys.argv[1:]
    servers = [socket.create_server((own, 0), backlog=1024) for _ in range(2)]
    for each in servers:
        threading.Thread(target=serve, args=(each,), daemon=True).start()
    print(json.dumps([each.getsockname()[1] for each in servers]), flush=True)
    current, last_s = 0, 0.0
    while True:
        began_s = time.monotonic()
        port = ask(service)
        if port and port != current:
            print(json.dumps({"port": port, "last of the former": last_s}), flush=True)
            current = port
        if port:
            last_s = began_s
        time.sleep(0.0005)


main()
