"""Keep the certificates of a running cluster valid by the wall clock, and have its processes use them.

A laptop sleeps and a clock is set, while the monotonic clock notices neither. So the supervisor looks at the dates
every time it tidies, and whenever `balsa up` asks. Members of the store read renewed files by themselves. Other
processes keep certificates in TLS contexts and in open connections, so they are restarted, while pods run on:
one at each look while their previous certificates are still valid, and all at once when these are not.
"""

from __future__ import annotations

import datetime
import os
import signal
import time
from collections.abc import Callable, Mapping
from typing import Any

from certs.ca import Validity
from certs.errors import CertsError
from cluster.cluster_spec import ClusterSpec
from cluster.components.child import Child, State
from cluster.errors import ClusterError
from cluster.home import Home
from cluster.state import pki
from cluster.supervisor.loop import STOP_GRACE_S, Supervisor
from store.component import logs

RELOADING = ("store",)  # components that need no restart for a new leaf

log = logs.get("supervisor")


class Renewal:
    """`spec` returns what the cluster is made of at this moment."""

    def __init__(self, home: Home, spec: Callable[[], ClusterSpec]) -> None:
        self._home = home
        self._spec = spec
        self._held = pki.validity(home, spec())  # of all certificates that a running process may have read
        self._authorities = pki.validity_of_authorities(home)
        self._outdated: dict[int, Validity] = {}  # by PID: what it held at a renewal

    def look(self, children: Mapping[str, Child], now: datetime.datetime) -> list[Child]:
        """Renew what is due, and return the processes to restart now. Raises CertsError, OSError."""
        alive = {each.pid: each for each in children.values() if each.pid and not each.kill_at}
        self._outdated = {pid: held for pid, held in self._outdated.items() if pid in alive}
        self._held &= pki.validity(self._home, self._spec())  # commands issue certificates too
        if pki.is_due(self._held, now):
            self._renew(alive, now)
        outdated = [alive[pid] for pid in self._outdated if alive[pid].state is State.RUNNING]
        return [each for each in outdated if now not in self._outdated[each.pid]] or outdated[:1]

    def _renew(self, alive: Mapping[int, Child], now: datetime.datetime) -> None:
        pki.ensure(self._home, self._spec())
        can_reload = now in self._held and not pki.is_due(self._authorities, now)
        for pid, child in alive.items():
            if not (can_reload and child.process.component in RELOADING):
                self._outdated[pid] = self._outdated.get(pid, self._held) & self._held
        log.info("renewed the certificates", were_valid=now in self._held)
        self._held = pki.validity(self._home, self._spec())
        self._authorities = pki.validity_of_authorities(self._home)


class RenewingSupervisor(Supervisor):
    """Also answers {"op": "renew"} with the names of the processes that it restarts."""

    def __init__(self, renewal: Renewal, **fields: Any) -> None:
        super().__init__(**fields, housekeeping=self._renew_or_log)
        self._renewal = renewal

    def renew(self) -> list[str]:
        """Renew what is due, and return the names of the processes that restart. Raises ClusterError."""
        try:
            outdated = self._renewal.look(self.children, datetime.datetime.now(datetime.UTC))
        except (CertsError, OSError) as error:
            raise ClusterError(f"cannot renew the certificates: {error}") from error
        for child in outdated:
            log.info("restarting for new certificates", process=child.process.name)
            child.successor, child.kill_at = child.process, time.monotonic() + STOP_GRACE_S
            os.kill(child.pid, signal.SIGTERM)
        return [each.process.name for each in outdated]

    def _renew_or_log(self) -> None:
        try:
            self.renew()
        except ClusterError as error:  # such as a full disk
            log.error("trying again at the next look", reason=error)

    def _handle(self, request: dict[str, Any]) -> dict[str, Any]:
        return {"restarted": self.renew()} if request.get("op") == "renew" else super()._handle(request)
