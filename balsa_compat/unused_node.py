"""Released functions, methods and classes of the node that nothing uses any more."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from node.agent.errors import AgentError
from node.network import links

if TYPE_CHECKING:
    from node.agent.volumes.manager import VolumeManager


class HookError(AgentError): ...


def known_on_disk(self: VolumeManager) -> set[str]:
    base = self._root / "pods"
    return {each.name for each in base.iterdir()} if base.is_dir() else set()


def text_of(name: Iterable[str]) -> str:
    return ".".join(name) + "."


def unplug_node(port: str) -> None:
    links.unplug_pod(port)
