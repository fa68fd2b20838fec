"""servers.json: this machine's copy of the list of control-plane machines. `store_record` has the original."""

from __future__ import annotations

from collections.abc import Iterable

import msgspec
from msgspec.structs import replace

from certs.files import write_atomic
from cluster.errors import StateDamaged, StateNewer
from cluster.home import Home
from control_plane.api.machines import Server

FORMAT = 1


class Roster(msgspec.Struct, frozen=True, kw_only=True):
    """`version` counts the changes of the machines, and `generation` those of the shared settings. `epoch` counts
    the recoveries from a lost majority: the roster with the higher one holds, whatever a store says."""

    format: int = FORMAT
    epoch: int = 1
    version: int = 1
    generation: int = 1
    servers: tuple[Server, ...]

    def has(self, server: Server) -> bool:
        return any(each.uid == server.uid for each in self.servers)

    def without(self, server: Server) -> Roster:
        return self._with_only(each for each in self.servers if each.uid != server.uid)

    def with_server(self, server: Server) -> Roster:
        """Add a machine, or change the one with its UID."""
        return self._with_only((*self.without(server).servers, server))

    def _with_only(self, servers: Iterable[Server]) -> Roster:
        ordered = tuple(sorted(servers, key=lambda each: each.number))
        return self if ordered == self.servers else replace(self, version=self.version + 1, servers=ordered)


class _Numbered(msgspec.Struct):
    format: int


def load(home: Home) -> Roster:
    """Read the file of a control-plane machine. Raises StateDamaged, StateNewer."""
    try:
        data = home.roster.read_bytes()
        if msgspec.json.decode(data, type=_Numbered).format > FORMAT:
            raise StateNewer(f"{home.roster} was written by a newer version of Balsa; use that version")
        return msgspec.json.decode(data, type=Roster)
    except (OSError, msgspec.MsgspecError) as error:
        raise StateDamaged(
            f"cannot read {home.roster}: {error}; copy it from another control-plane machine"
        ) from error


def write(home: Home, roster: Roster) -> None:
    write_atomic(home.roster, msgspec.json.format(msgspec.json.encode(roster)))
