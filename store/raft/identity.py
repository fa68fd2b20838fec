"""A member's data id: a random number that is drawn when its directory is made, and kept beside the log.

Raft counts on what members promised: their votes, and the entries that they acknowledged. A member whose
directory was emptied has forgotten all of it, under an id that still counts. So the others know the data of each
member by its number, and speak to no other (`greeting`).

    data-dir/member/identity = crc32:u32 msgpack(data_id, joined, since, founded, met)

The file is written before the log, so a log without one was written by a program that knew no such numbers. What
such a log holds was promised, and is still there: it counts. If it holds nothing, it may be an emptied member's.
"""

from __future__ import annotations

import struct
import zlib
from dataclasses import dataclass
from pathlib import Path

import msgpack

from store.raft.disk import Disk
from store.raft.errors import Corrupted

NAME = "identity"
TEMPORARY_SUFFIX = ".tmp"
_CRC = struct.Struct("<I")


@dataclass(slots=True)
class Identity:
    data_id: int
    joined: bool
    """Whether the member was added to a running cluster; else it is one of the first."""
    since: int
    """The index of an entry as of which it was a member."""
    founded: bool
    """Whether the other members know this data id. Its votes and acknowledgements count from then on."""
    met: dict[int, int]
    """The data ids of the other initial members, as they reported them before the cluster began."""
    disk: Disk
    directory: Path

    def found(self) -> None:
        self.founded = True
        self.write()

    def meet(self, member: int, data_id: int) -> None:
        self.met[member] = data_id
        self.write()

    def write(self) -> None:
        """Write the identity file atomically and durably."""
        data = msgpack.packb((self.data_id, self.joined, self.since, self.founded, self.met))
        self.disk.make_dir(self.directory)
        path = self.directory / NAME
        aside = path.with_suffix(TEMPORARY_SUFFIX)
        file = self.disk.create(aside)
        file.write(_CRC.pack(zlib.crc32(data)) + data)
        file.sync()
        file.close()
        self.disk.rename(aside, path)
        self.disk.sync_dir(self.directory)


def read(disk: Disk, directory: Path) -> Identity | None:
    """Read the identity file, or return None if there is none. Raises Corrupted."""
    if NAME not in disk.list(directory):
        return None
    path = directory / NAME
    data = disk.read(path)
    if len(data) < _CRC.size or zlib.crc32(data[_CRC.size :]) != _CRC.unpack_from(data)[0]:
        raise Corrupted(path, 0, "it does not match its checksum")
    data_id, joined, since, founded, met = msgpack.unpackb(data[_CRC.size :], strict_map_key=False)
    return Identity(data_id, joined, since, founded, met, disk, directory)
