"""The errors of Raft's storage and transport. (Errors of requests are in `interface`.)

StorageError               the member cannot start, or must stop
├── Corrupted              a file is damaged where no crash can have damaged it; the text says file and offset
│   ├── NewerFormat        or a later release has written it, so nothing may repair or replace it
│   └── EndLost            the log ends before its mark; a member can go on, and wait for a leader
├── EntriesLost            the disk lost synced entries, and there is no other voter to get them from
├── Diverged               the leader lacks an entry that is committed here: other members have lost data
├── Differs                its keys are not those of a majority, though its files are intact
├── WrongMember            the data directory belongs to another member or cluster
├── Forgotten              the others know this member by data that is not in its directory any more
├── Removed                it is no member any more
├── CannotJoin             no member of the running cluster answered
├── DataDirLocked          another process uses the data directory
└── DiskFailed             a write or sync failed; what was not acknowledged may be lost, so the member stops
ProtocolError              a peer sent what no member sends; its connection is closed
"""

from __future__ import annotations


class StorageError(Exception): ...


class Corrupted(StorageError):
    def __init__(self, path: object, offset: int, why: str) -> None:
        super().__init__(f"{path} is corrupt at offset {offset}: {why}")
        self.path = path
        self.offset = offset
        self.why = why


class NewerFormat(Corrupted): ...


class EndLost(Corrupted): ...


class EntriesLost(StorageError): ...


class Diverged(StorageError): ...


class Differs(StorageError): ...


class WrongMember(StorageError): ...


class Forgotten(StorageError): ...


class Removed(StorageError): ...


class CannotJoin(StorageError): ...


class DataDirLocked(StorageError): ...


class DiskFailed(StorageError): ...


class ProtocolError(Exception): ...
