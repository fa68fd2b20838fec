"""The operator under test: a command, or a Deployment. Whatever ends it, it is started again, as a pod would be."""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from cluster.sweep import programs
from cluster.sweep.programs import Program
from cluster.sweep.settings import BadPlan
from control_plane.api import meta
from control_plane.api.errors import StatusError, missing_is_fine
from control_plane.apiserver.messages import Request
from control_plane.client.client import Client
from control_plane.client.gvr import DEPLOYMENTS, PODS

FIRST_RESTART_S, LONGEST_RESTART_S = 0.1, 2.0


class Operator(ABC):
    def __init__(self, log: Path) -> None:
        self.lives = 0
        self.exits = 0  # by itself, in this run
        self.is_up = False  # it has read objects in this life
        self._log = log
        self._killed = asyncio.Event()

    async def keep_running(self, after_each_life: Callable[[], Awaitable[None]]) -> None:
        """Run it for one run of the scenario, until cancelled."""
        self.exits = 0
        self._log.write_bytes(b"")
        while True:
            self.lives, self.is_up = self.lives + 1, False
            self._killed.clear()
            await self._live()
            await after_each_life()
            if self._killed.is_set():
                self._say("the operator is killed, and starts again")
            else:
                await asyncio.sleep(min(FIRST_RESTART_S * 2 ** min(self.exits, 10), LONGEST_RESTART_S))

    def kill(self) -> None:
        """From now on nothing of this life reaches the API server."""
        self.is_up, self.exits = False, 0
        self._killed.set()

    def admits(self, request: Request) -> bool:
        return not self._killed.is_set()

    async def log(self) -> str:
        return programs.tail(self._log)

    @abstractmethod
    async def _live(self) -> None:
        """Start it, and return when it has ended."""

    def _say(self, text: str) -> None:
        with self._log.open("a") as log:
            log.write(f"--- {text}\n")


class Command(Operator):
    def __init__(self, command: str, environment: Mapping[str, str], log: Path) -> None:
        super().__init__(log)
        self._command = command
        self._environment = {"PYTHONUNBUFFERED": "1", **environment}
        self._program: Program | None = None

    def kill(self) -> None:
        super().kill()
        if self._program is not None:
            self._program.kill()

    async def _live(self) -> None:
        program = self._program = Program(self._command, self._environment, self._log)
        try:
            status = await program.wait()
        finally:
            self._program = None
            program.kill()
        if not self._killed.is_set():
            self.exits += 1
            self._say(f"the operator has ended with status {status}")


class Deployment(Operator):
    """Its pods find the proxy where they look for the API server. Each pod has a token of its own, by which the
    requests of one that was killed are told from those of its successor."""

    def __init__(self, client: Client, deployment: dict[str, Any], log: Path) -> None:
        super().__init__(log)
        self._client = client
        self.name, self.namespace = meta.name_of(deployment), meta.namespace_of(deployment)
        labels = (
            deployment["spec"]["selector"].get("matchLabels")
            or deployment["spec"]["template"]["metadata"]["labels"]
        )
        self._selector = ",".join(map("=".join, labels.items()))
        self._tokens: dict[str, int] = {}

    @classmethod
    async def find(cls, client: Client, name: str, log: Path) -> Deployment:
        """Find the operator's Deployment by name. Raises BadPlan."""
        found = (await client.list(DEPLOYMENTS, field_selector=f"metadata.name={name}")).items
        if len(found) != 1:
            raise BadPlan(
                f"{len(found) or 'no'} Deployments are named {name!r}; give the operator's manifests with --setup"
            )
        return cls(client, found[0], log)

    def admits(self, request: Request) -> bool:
        token = request.headers.get("Authorization", "")
        return (not token or self._tokens.setdefault(token, self.lives) == self.lives) and super().admits(
            request
        )

    async def log(self) -> str:
        await self._keep_logs()
        return await super().log()

    async def _live(self) -> None:
        await self._client.patch(DEPLOYMENTS, self.name, {"spec": {"replicas": 1}}, self.namespace)
        await self._killed.wait()
        for pod in await self._keep_logs():
            with missing_is_fine():
                await self._client.delete(PODS, pod, self.namespace, grace_period_s=0)

    async def _keep_logs(self) -> list[str]:
        """Append what its pods have printed to the log, and return their names."""
        pods = (await self._client.list(PODS, self.namespace, label_selector=self._selector)).items
        for pod in pods:
            for container in pod["spec"]["containers"]:
                path = f"/api/v1/namespaces/{self.namespace}/pods/{meta.name_of(pod)}/log"
                try:
                    wanted = {"container": container["name"], "tailLines": str(programs.LOG_LINES)}
                    text = (await self._client.request("GET", path, wanted)).body
                except StatusError as error:  # it says why the container waits
                    text = f"{error.message}\n".encode()
                with suppress(OSError), self._log.open("ab") as log:
                    log.write(text)
        return [meta.name_of(each) for each in pods]


def pointed_to(deployment: dict[str, Any], host: str, port: int) -> dict[str, Any]:
    """Return an operator's Deployment without pods, whose containers will take the proxy for the API server."""
    ours = {"KUBERNETES_SERVICE_HOST": host, "KUBERNETES_SERVICE_PORT": str(port)}
    spec, template = deployment["spec"], deployment["spec"]["template"]

    def pointed(container: dict[str, Any]) -> dict[str, Any]:
        kept = [each for each in container.get("env") or () if each.get("name") not in ours]
        return {
            **container,
            "env": [*kept, *({"name": name, "value": value} for name, value in ours.items())],
        }

    pod = {**template["spec"], "containers": [pointed(each) for each in template["spec"]["containers"]]}
    return {**deployment, "spec": {**spec, "replicas": 0, "template": {**template, "spec": pod}}}
