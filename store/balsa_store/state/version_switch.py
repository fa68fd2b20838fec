"""Switches the cluster to the data version that a capability needs (see `balsa_store.data_version`)."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Protocol

from balsa_store.data_version import CONDITIONS_VERSION, Capability
from balsa_store.raft.interface import Engine
from balsa_store.state import log_commands as c
from balsa_store.state.machine import StoreMachine


class Switcher(Protocol):
    """The part of the service that a switch needs."""

    engine: Engine
    machine: StoreMachine

    def as_member(self) -> Switcher: ...

    async def propose(
        self,
        command: c.Command,
        name: c.Name | None = ...,
        check: Callable[[], object] | None = ...,
        attempts: int = ...,
    ) -> Any: ...


def command_for(capability: Capability, engine: Engine) -> c.Command | None:
    """Return the command that enables a capability, or None unless every member is known to read its version."""
    if not capability.is_in(engine.common_version()):
        return None
    return c.EnableConditions() if capability.since == CONDITIONS_VERSION else c.SetVersion(capability.since)


async def enable(service: Switcher, capability: Capability) -> bool:
    """Enable a capability if that is necessary and possible, and return whether the cluster has it now. Raises
    RequestError."""
    if not service.machine.has(capability) and (command := command_for(capability, service.engine)):
        # With authentication on, the state machine accepts `SetVersion` only from a user.
        await (service if isinstance(command, c.SetVersion) else service.as_member()).propose(command)
    return service.machine.has(capability)
