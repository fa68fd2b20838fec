"""The program of pods in tests of the network.

peer.py serve NAME PORT       answers by TCP and UDP with its name and the client's address
peer.py ask URL...            prints one line for each, such as tcp://web:80: the answer, or what went wrong
"""

import select
import socket
import sys
from urllib.parse import urlsplit

KINDS = {"tcp": socket.SOCK_STREAM, "udp": socket.SOCK_DGRAM}
TIMEOUT_S = 1.0


def serve(name: str, port: int) -> None:
    tcp = socket.create_server(("::", port), family=socket.AF_INET6, dualstack_ipv6=True)
    udp = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
    udp.bind(("::", port))
    while True:
        if tcp in select.select([tcp, udp], [], [])[0]:
            connection, client = tcp.accept()
            with connection:
                connection.sendall(f"{name} {client[0].removeprefix('::ffff:')}".encode())
        else:
            _, client = udp.recvfrom(100)
            udp.sendto(f"{name} {client[0].removeprefix('::ffff:')}".encode(), client)


def ask(url: str) -> str:
    parts = urlsplit(url)
    try:
        family, kind, *_, address = socket.getaddrinfo(parts.hostname, parts.port, type=KINDS[parts.scheme])[
            0
        ]
        with socket.socket(family, kind) as client:
            client.settimeout(TIMEOUT_S)
            client.connect(address)
            if kind == socket.SOCK_DGRAM:
                client.send(b"?")
            return client.recv(100).decode() or "closed"
    except OSError as error:
        known = {ConnectionRefusedError: "refused", ConnectionResetError: "reset", TimeoutError: "silence"}
        return known.get(type(error), "unreachable")


if __name__ == "__main__":
    if sys.argv[1] == "serve":
        serve(sys.argv[2], int(sys.argv[3]))
    sys.stdout.writelines(f"{ask(url)}\n" for url in sys.argv[2:])
