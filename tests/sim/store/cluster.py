"""The members of one simulated cluster, what they share, and what faults may do to them."""

import math
from collections.abc import Callable, Sequence

from balsa_base.program.scratch import ScratchSpace
from balsa_store.data_version import LATEST_VERSION, SESSIONS_VERSION
from balsa_store.raft.config import Join, Limits
from balsa_store.raft.interface import Member
from tests.sim.store.disk import SimDisk
from tests.sim.store.invariants import Invariants
from tests.sim.store.member import SimMember, url
from tests.sim.store.network import Network, Weather
from tests.sim.store.world import World

LIMITS = Limits(
    append_bytes=2048,
    batch_bytes=4096,
    window_bytes=16_384,
    burst_turns=3,
    snapshot_chunk_bytes=2048,
    segment_bytes=8192,
    snapshot_wal_bytes=64 * 1024,
)
"""Small, so that every bound is met."""


SUPERVISED_S = 5.0
"""Whoever is dead for so long is started again, whatever the fault that killed it had in mind."""


class Cluster:
    def __init__(self, world: World, size: int, raising: bool = False) -> None:
        rng = world.rng
        self.world = world
        self.raising = raising
        self.invariants = Invariants()
        self.members: dict[str, SimMember] = {}
        self.name_of: dict[int, str] = {}
        self.limits = LIMITS
        self.election_timeout_s = rng.choice([0.5, 1.0])
        self.snapshot_count = rng.choice([8, 20, 60, 10_000])
        self.catch_up_entries = rng.choice([0, 5, 50])
        self.clock_drift = rng.choice([0.0, 0.01, 0.04])
        self.network = Network(world, self.members, _weather(world))
        self.removed: list[str] = []
        self.on_booted: list[Callable[[SimMember], None]] = []
        self.on_died: list[Callable[[SimMember, bool], None]] = []
        self.old: set[str] = set()  # the members that run an earlier release
        self.old_expiries_s = math.inf  # until then the members say that they read only data version 3
        self.served_at = 0.0
        self.faults_to_come = True
        self._first = [chr(ord("A") + number) for number in range(size)]
        for name in self._first:
            self._create(name, None)
        self.begin()

    def begin(self) -> None:
        for name in self._first:
            self.members[name].boot()

    def scratch(self) -> ScratchSpace | None:
        """Return where a member that starts keeps its values once the store is large."""
        return None

    def initial_names(self, name: str) -> Sequence[str]:
        return self._first if name in self._first else [name]

    def _create(self, name: str, join: Join | None) -> SimMember:
        member = self.members[name] = SimMember(self, name, join)
        self.name_of[member.id] = name
        return member

    def join(self, name: str, by: SimMember) -> SimMember:
        """Start a member that was added to the cluster that `by` is of."""
        members = list(by.replica.membership.members.values())
        index = by.replica.core.applied + 1  # that entry may be the one that is being applied
        member = self._create(name, Join(by.storage.cluster_id, members, index))
        member.boot()
        return member

    def new_member(self) -> Member:
        name = next(name for name in "FGHIJKLMNOPQRSTUVWXYZ" if name not in self.members)
        placeholder = SimMember(self, name)
        return Member(placeholder.id, name, tuple(url(name)), (), is_learner=True)

    # Who is there

    @property
    def idle_s(self) -> float:
        """Since a client's transaction was last answered."""
        return self.world.now - self.served_at

    @property
    def readable_version(self) -> int:
        return LATEST_VERSION if self.world.now > self.old_expiries_s else SESSIONS_VERSION

    @property
    def alive(self) -> list[SimMember]:
        return [member for member in self.members.values() if member.alive]

    @property
    def down(self) -> list[SimMember]:
        return [
            member for member in self.members.values() if not member.alive and member.name not in self.removed
        ]

    @property
    def leader(self) -> SimMember | None:
        leading = [member for member in self.alive if member.leads]
        return max(leading, key=lambda member: member.replica.core.term, default=None)

    # What happens to them

    def crash(self, member: SimMember, machine_too: bool) -> None:
        member.die(machine_too)

    def crash_trapped(self, member: SimMember) -> None:
        """It dies in the moment after it sent something, and is back soon."""
        member.die(self.world.rng.random() < 0.7)
        self.world.after(
            self.world.rng.choice([0.01, 0.1, 1.0]) * self.world.rng.random(), self.restart, member
        )

    def restart(self, member: SimMember) -> None:
        if not member.alive and member.name not in self.removed:
            member.boot()

    def lose_disk(self, member: SimMember) -> None:
        """All of it, while the power is off."""
        member.die(True)
        member.disk = SimDisk(self.world.rng)
        self.invariants.lost_disk(member)

    def retire(self, name: str) -> None:
        """It has ended for good: nobody starts it again."""
        self.removed.append(name)
        self.members[name].die(False)

    def died(self, member: SimMember, machine_too: bool) -> None:
        self.network.died(member.name, machine_too)
        self.world.after(SUPERVISED_S, self.restart, member)
        for died in self.on_died:
            died(member, machine_too)

    def members_changed(self, member: SimMember) -> None:
        self.network.members_changed(member.name)


def _weather(world: World) -> Weather:
    rng = world.rng
    return Weather(
        delay_s=rng.choice([(0.0002, 0.002), (0.0002, 0.004), (0.001, 0.03)]),
        loss=rng.choice([0.0, 0.0, 0.01, 0.08]),
        duplication=rng.choice([0.0, 0.0, 0.05]),
        reordering=rng.choice([0.0, 0.0, 0.05]),
        bunch_s=rng.choice([0.0, 0.0, 0.0, 0.01]),
        encoded=rng.random() < 0.2,
    )
