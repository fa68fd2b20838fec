"""The optional C extension, which walks the fields of an object for protobuf, the schema and managedFields, to
copy it, and to share the equal parts of pods. It also reads the usual HTTP heads for the ingress.

Python is the reference. A function of the extension handles what is usual, and returns NotImplemented for all else,
errors included; its caller then runs the Python code, which alone words an error. `hatch_build.py` compiles the
extension where there is a C compiler. It is not used if it was compiled from other sources than those in this folder,
or if BALSA_PURE_PYTHON is set.
"""

from __future__ import annotations

import importlib
import os
import zlib
from collections.abc import Callable
from pathlib import Path
from typing import Any, Protocol

SWITCH = "BALSA_PURE_PYTHON"
FOLDER = Path(__file__).parent
MODULE = "_walk"


class Extension(Protocol):
    SOURCES_CRC: int

    def encode_message(self, plan: Any, obj: Any, /) -> Any: ...

    def encode_json(self, plan: Any, text: bytes, parse: Callable[[bytes], Any], /) -> Any: ...

    def decode_message(self, plan: Any, data: bytes, /) -> Any: ...

    def normalize(self, node: Any, value: Any, leaf: Callable[[Any, Any], Any], /) -> Any: ...

    def created_fields(self, value: Any, node: Any, element_key: Callable[[Any, Any], str], /) -> Any: ...

    def element_key(self, element: Any, node: Any, /) -> Any: ...

    def flatten(
        self, value: Any, node: Any, path: Any, present: object, element_key: Callable[[Any, Any], str], /
    ) -> Any: ...

    def paths_of(self, tree: Any, /) -> Any: ...

    def tree_of(self, paths: Any, /) -> Any: ...

    def in_order(self, tree: Any, sorted_keys: Callable[[Any], list[str]], /) -> Any: ...

    def copy(self, value: Any, /) -> Any: ...

    def lacks_type(self, value: Any, unwanted: type, /) -> bool: ...

    def has_every_key(self, value: Any, text: bytes, /) -> bool: ...

    def share[T](self, value: T, /) -> T: ...

    def forget_unused(self) -> None: ...

    def request_fields(self, head: bytes, /) -> Any: ...

    def response_fields(self, head: bytes, /) -> Any: ...

    def whole_request(self, data: bytes, forwarded_headers: bytes, max_bytes: int, /) -> Any: ...

    def whole_response(self, data: bytes, max_head_bytes: int, /) -> Any: ...


def sources_crc() -> int:
    return zlib.crc32(b"".join(each.read_bytes() for each in sorted(FOLDER.glob("*.[ch]"))))


def _load() -> tuple[Extension | None, str]:
    if os.environ.get(SWITCH):
        return None, f"{SWITCH} is set"
    try:
        found: Any = importlib.import_module(f"{__name__}.{MODULE}")
    except ImportError:
        return None, "the C extension was not compiled when Balsa was installed"
    if sources_crc() != found.SOURCES_CRC:
        return None, "the C extension was compiled from other sources"
    return found, ""


extension, why_not = _load()


def may_hold(value: Any, wanted: type) -> bool:
    """Tell quickly whether a JSON value may contain a value of this type.
    False means that it certainly does not."""
    return extension is None or not extension.lacks_type(value, wanted)
