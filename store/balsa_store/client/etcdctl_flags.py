"""The parts of etcdctl's connection flags that all of the store's commands share."""

from __future__ import annotations

from argparse import ArgumentTypeError, BooleanOptionalAction, _ActionsContainer

from balsa_base.program.flags import parse_duration

_NO_EFFECT = "ignored; accepted for compatibility with etcdctl"


def add(parser: _ActionsContainer, command_timeout_s: float) -> None:
    """Add etcdctl's flags for timeouts and transport security, and those that only tune its gRPC client."""
    add = parser.add_argument
    add("--insecure-skip-tls-verify", action="store_true", help="do not verify the servers' certificates")
    add(
        "--insecure-transport",
        action=BooleanOptionalAction,
        default=True,
        help="use plain HTTP for an endpoint without a scheme, unless a certificate is given (default: true)",
    )
    add(
        "--command-timeout",
        type=_timeout_s,
        default=command_timeout_s,
        metavar="DURATION",
        help=f"the timeout of a request, including its connection (default: {command_timeout_s:g}s)",
    )
    add(
        "--dial-timeout",
        type=parse_duration,
        default=0.0,
        metavar="DURATION",
        help="wait this long for a connection, if that is longer than --command-timeout",
    )
    for name in ("--keepalive-time", "--keepalive-timeout"):
        add(name, type=parse_duration, metavar="DURATION", help=_NO_EFFECT)
    for name in ("--max-request-bytes", "--max-recv-bytes"):
        add(name, type=int, metavar="N", help=_NO_EFFECT)
    for name in ("--debug", "--insecure-discovery"):
        add(name, action="store_true", help=_NO_EFFECT)


def url(endpoint: str, is_tls: bool) -> str:
    """Complete an endpoint as etcdctl does. For example, `:2379` becomes `http://127.0.0.1:2379`."""
    scheme, _, address = endpoint.strip().rpartition("://")
    host = "127.0.0.1" if address.startswith(":") else ""
    return f"{scheme or ('https' if is_tls else 'http')}://{host}{address}".rstrip("/")


def _timeout_s(text: str) -> float:
    if (seconds := parse_duration(text)) <= 0:
        raise ArgumentTypeError(f"{text!r} is not above 0s")
    return seconds
