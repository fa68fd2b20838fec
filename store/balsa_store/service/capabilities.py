"""Enables a capability of `balsa_store.data_version` when a request first needs it."""

from balsa_store.data_version import Capability
from balsa_store.service.proposer import Proposer
from balsa_store.state import log_commands as c
from balsa_store.state import version_switch


async def enable(service: Proposer, capability: Capability) -> bool:
    """Enable a capability if that is necessary and possible, and return whether the cluster has it now. Raises
    RequestError."""
    if not service.machine.has(capability) and (
        command := version_switch.command_for(capability, service.engine)
    ):
        # With authentication on, the state machine accepts `SetVersion` only from a user.
        await (service if isinstance(command, c.SetVersion) else service.as_member()).propose(command)
    return service.machine.has(capability)
