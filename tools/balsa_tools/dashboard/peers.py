"""Checks whether the other end of a local TCP connection belongs to the user of this process."""

from __future__ import annotations

import os
import socket
import sys
from pathlib import Path

TCP = Path("/proc/net/tcp")
LOCAL, USER = 1, 7  # columns of /proc/net/tcp


def is_own(address: str, port: int, table: Path = TCP) -> bool:
    """Tell whether the socket with this address belongs to the user of this process."""
    return _find_socket_owner(address, port, table) == os.geteuid()


def _find_socket_owner(address: str, port: int, table: Path) -> int | None:
    number = int.from_bytes(socket.inet_aton(address), sys.byteorder)
    wanted = f"{number:08X}:{port:04X}"
    for line in table.read_text().splitlines()[1:]:
        fields = line.split()
        if fields[LOCAL] == wanted:
            return int(fields[USER])
    return None
