"""The journal's format, version 1. docs/guides/time-travel.md describes it for people.

    journal/<first revision>.journal        frame*
    frame = size:u32 crc32:u32 msgpack      little-endian; the checksum is of the msgpack
    msgpack = ["head", format, revision, time_ms, whole]
            | ["dictionary", zstd]                                 from here on objects are compressed with it
            | ["changes", [name…], [row…], data]

A head begins a chapter: names are numbered from 0 again, and there is no dictionary. With `whole` the objects that
are there at `revision` follow as rows of kind KEPT, so that each file can be read by itself; without it the chapter
goes on where the one before it ended. `data` are the objects of the rows, one after another.

A row has nine numbers (`Row`). Names are whatever is a text: objects, users, verbs, user agents; a frame brings
those that are new. An object's is "group/resource/namespace/name", and what it has not stays empty. Values are
JSON as the store keeps it, without a resourceVersion (or protobuf, where kube-apiserver has written it). A file
that ends within a frame has lost its tail, no more."""

from __future__ import annotations

import struct
from collections.abc import Iterator
from enum import IntEnum
from pathlib import Path
from typing import NamedTuple
from zlib import crc32

import msgspec

FORMAT = 1
SUFFIX = ".journal"
MAX_FRAME_BYTES = 64 * 1024 * 1024
NOBODY = 0  # the first name of each chapter is empty: unknown

_HEAD = struct.Struct("<II")


class BadJournal(Exception):
    """The bytes are no journal that can be read; the text says why."""


class Damaged(BadJournal):
    """A checksum is wrong."""


class Kind(IntEnum):
    KEPT = 0  # it was there when the file began
    ADDED = 1
    MODIFIED = 2
    DELETED = 3  # without data: the last state is that of the row before


class Sealed(IntEnum):
    """How the data is protected."""

    NO = 0
    BY_JOURNAL = 1  # under the journal's key (`sealing`)
    AS_STORED = 2  # under the store's own: the value is the one that the store has


class Row(NamedTuple):
    revision: int  # since the row before; the first of a frame: itself
    time_ms: int  # likewise
    object: int  # a name
    kind: int
    user: int  # a name
    verb: int  # a name
    agent: int  # a name
    cause: int  # how many revisions ago the change was that caused it; 0: unknown, or a person
    size: int  # of the data, in bytes, times four, plus `Sealed`


class Head(msgspec.Struct, array_like=True, tag="head", frozen=True):
    format: int
    revision: int
    time_ms: int
    whole: bool


class Dictionary(msgspec.Struct, array_like=True, tag="dictionary", frozen=True):
    data: bytes


class Changes(msgspec.Struct, array_like=True, tag="changes", frozen=True):
    names: list[str]
    rows: list[tuple[int, int, int, int, int, int, int, int, int]]
    data: bytes


Frame = Head | Dictionary | Changes

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(Frame).decode


def frame(content: Frame) -> bytes:
    data = _encode(content)
    return _HEAD.pack(len(data), crc32(data)) + data


def frames(path: Path, start: int = 0) -> Iterator[tuple[Frame, int]]:
    """Each frame, and where it ends; what is cut off or damaged at the end is left out. Raises BadJournal for a
    format that is not known, and for damage with sound frames after it."""
    with path.open("rb") as file:
        file.seek(start)
        while len(head := file.read(_HEAD.size)) == _HEAD.size:
            size, checksum = _HEAD.unpack(head)
            if not 0 < size <= MAX_FRAME_BYTES:  # a machine that stops may leave zeros
                return
            body = file.read(size)
            if crc32(body) != checksum:
                if len(body) == size and any(file.read(_HEAD.size)):
                    raise Damaged(f"the journal is damaged at byte {start}")
                return
            start += _HEAD.size + size
            yield _frame(body), start


def _frame(body: bytes) -> Frame:
    try:
        found: Frame = _decode(body)
    except msgspec.MsgspecError as error:
        raise BadJournal(f"a part of the journal cannot be read: {error}") from error
    if isinstance(found, Head) and found.format != FORMAT:
        raise BadJournal(f"the journal has format {found.format}; this version of Balsa reads {FORMAT}")
    return found
