"""etcd's configuration file, `--config-file`, as flags. As in etcd, it replaces all other flags and variables.

Most keys are named as flags. Those that `etcd_flags` refuses are refused unless they are empty, and the others are
passed over with a warning.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import yaml

from balsa_base.encodings import yaml_text
from balsa_base.program import input_files
from balsa_store.member import etcd_flags, flags

_FLAG = "--config-file"
_AS_FLOAT = re.compile(r"[-+]?[\d.]+(?:[eE][-+]?\d+)?")
_SECTIONS = {"client-transport-security": "", "peer-transport-security": "peer-"}  # with their flags' prefix
_DURATIONS = (  # the file gives these in nanoseconds
    *("grpc-keepalive-min-time", "watch-progress-notify-interval"),
    *("corrupt-check-time", "experimental-corrupt-check-time"),
)
_BOOLEANS = ("client-cert-auth", "peer-client-cert-auth", "force-new-cluster")
_ONLY_FLAGS = ("config", "config-file", "help", "version")
_FLAG_OF_KEY = {
    "allowed-cn": "peer-cert-allowed-cn",
    "allowed-hostname": "client-cert-allowed-hostname",
    "crl-file": "client-crl-file",
    "discovery-config": "discovery",
    "peer-allowed-cn": "peer-cert-allowed-cn",
    "peer-allowed-hostname": "peer-cert-allowed-hostname",
}


def expanded(argv: Sequence[str]) -> list[str]:
    """Return the flags equivalent to the `--config-file` in `argv`, or `argv` if there is none. Exits with
    status 2 if the file is invalid."""
    if not any(word.partition("=")[0] == _FLAG for word in argv):
        return list(argv)
    parser = flags.parser()
    path = Path(parser.parse_known_args(argv)[0].config_file)
    try:
        words, passed_over = _translated(yaml_text.load_settings(input_files.read(path)) or {})
    except (OSError, yaml.YAMLError, ValueError) as error:
        parser.error(f"{path}: {' '.join(str(error).split())}")
    if others := sorted({word.partition("=")[0] for word in argv if word.startswith("-")} - {_FLAG}):
        print(f"warning: beside {_FLAG}, these are ignored: {', '.join(others)}", file=sys.stderr)
    if passed_over:
        print(f"warning: {path}: these have no effect: {', '.join(passed_over)}", file=sys.stderr)
    return [*words, f"{_FLAG}={path}"]


def _translated(document: Any) -> tuple[list[str], list[str]]:
    """Convert an etcd configuration file to command-line flags, and return them with the keys that are ignored.
    Raises ValueError.
    """
    known = flags.parser().flag_names()
    words = list[str]()
    passed_over = list[str]()
    for key, value in _settings(document):
        if value in (None, "", [], {}):
            continue
        meant = yaml_text.resolve(value) if isinstance(value, str) else value
        if key in _ONLY_FLAGS:
            raise ValueError(f"{key} cannot be set in this file; remove that key")
        if f"--{key}" in known:
            words.append(f"--{key}={_spelled(key, value, meant)}")
        elif reason := _refusal(key, meant):
            raise ValueError(f"{key} is refused: {reason}; remove that key")
        elif meant and not etcd_flags.is_lacking(_FLAG_OF_KEY.get(key, key)):
            passed_over.append(key)
    return words, passed_over


def _refusal(key: str, meant: Any) -> str | None:
    name = _FLAG_OF_KEY.get(key, key)
    if not meant and etcd_flags.refusal(name, "") is None:
        return None  # False means empty here.
    return etcd_flags.refusal(name, str(meant))


def _settings(document: Any, prefix: str = "") -> Iterator[tuple[str, Any]]:
    """Yield an etcd configuration file's settings, flattening TLS sections to flag names. Raises ValueError."""
    if not isinstance(document, Mapping):
        raise ValueError("expected a mapping of keys to values")
    for key, value in document.items():
        if key in _SECTIONS:
            yield from _settings(value or {}, _SECTIONS[key])
        else:
            yield f"{prefix}{key}", value


def _spelled(key: str, typed: Any, meant: Any) -> str:
    """Convert a value of etcd's configuration file to the text that the matching command-line flag takes. Raises
    ValueError.
    """
    if not isinstance(typed, str):
        raise ValueError(f"{key} takes one value, with commas between several")
    if isinstance(meant, int) and _AS_FLOAT.fullmatch(typed) and _is_number(key):
        typed = str(meant)  # Helm prints a large number as 8.589934592e+09.
    if key in _DURATIONS and typed.isdigit():
        return f"{typed}ns"
    if key == "log-format" and typed == "console":
        return "text"
    return str(meant).lower() if key in _BOOLEANS else typed


def _is_number(key: str) -> bool:
    """Tell whether etcd reads this key as a number. A name such as `1e3` has to stay as it is."""
    return key in _DURATIONS or flags.parser()._option_string_actions[f"--{key}"].type is int
