"""Runs `balsa chaos --app` against a real member of the store, in the test's process and in virtual time.

The program and the command are coroutines in place of processes, and a function stands in for the supervisor.
"""

import asyncio
import itertools
import time
from contextlib import nullcontext
from contextvars import ContextVar
from types import SimpleNamespace

from msgspec.structs import replace

from balsa_base.program import faults
from balsa_launcher import control
from balsa_launcher.faults import journals
from balsa_launcher.home import Home
from balsa_launcher.store_access import StoreAccess
from balsa_store.client import StoreError
from balsa_store.traffic.identity import Identifier
from balsa_tools.chaos.application import run, stage
from balsa_tools.chaos.probes import command_probe
from balsa_tools.chaos.results.outcome import Outcome
from tests.support.virtual_time import VirtualLoop, now

_session = ContextVar("session", default=0)
_real_wall_s = time.time


class Rehearsal:
    """A program is a class. It gets a client of the store, and has the coroutines `main` and `command`. `main`
    returns the exit status, and `command` a text that says how it has failed."""

    def __init__(self, cluster, directory, monkeypatch):
        self.cluster = cluster
        self.output = []
        self.processes = []
        self._home = Home(directory)
        self._loop = asyncio.get_running_loop()
        self._sessions = itertools.count(5_000_001)
        self._program_class = None
        # `faults.obey` puts its own copies of the clocks back.
        for owner, seconds, nanoseconds in ((time, "time", "time_ns"), (faults, "_true_s", "_true_ns")):
            monkeypatch.setattr(owner, seconds, _wall_s)
            monkeypatch.setattr(owner, nanoseconds, lambda: int(_wall_s() * 1e9))
        monkeypatch.setattr(faults, "directory", directory)
        monkeypatch.setattr(faults, "now", faults.Faults())
        monkeypatch.setattr(control, "call", self._supervise)
        monkeypatch.setattr(Identifier, "search", _identify)
        monkeypatch.setattr(StoreAccess, "client", lambda _: self.cluster.client())
        monkeypatch.setattr(stage, "_POLL_S", 0.2)  # Polling takes most of these tests' CPU time.
        monkeypatch.setattr(stage, "Program", self._start)
        monkeypatch.setattr(command_probe, "opened", lambda *_: nullcontext(self._run_command))

    async def test(self, program_class, *kinds):
        self._program_class = program_class
        command = "smoke-test" if hasattr(program_class, "command") else None
        application = run.Application("service", command, kinds, start_s=2.0, patience_s=2.0)
        spec = SimpleNamespace(etcd_servers="", other_servers=list, store_endpoints=list)
        outcome = Outcome(1, time.time(), is_of_program=True)
        await run.run(SimpleNamespace(home=self._home, spec=spec), application, outcome, self.output.append)
        await asyncio.sleep(0.1)
        assert all(process.task is None or process.task.done() for process in self.processes)
        assert faults.now.client_faults == ()
        return outcome

    def _start(self, *_):
        store = self.cluster.client()
        self.processes.append(_Process(self._program_class(store), store, next(self._sessions)))
        return self.processes[-1]

    async def _run_command(self):
        process = self.processes[-1]
        token = _session.set(process.session)  # The program makes the requests that the command asks for.
        try:
            await asyncio.sleep(1)
            return await process.program.command()
        except StoreError as error:
            return str(error)
        finally:
            _session.reset(token)

    def _supervise(self, _home, request):
        wanted = []
        if request["op"] == "inject":
            journal = journals.new_path(self._home.root)
            journals.create(journal)
            fields = {name: request["fault"][name] for name in ("kind", "clients", "key", "delay_s")}
            wanted.append({**fields, "journal": journal.name})
        self._loop.call_soon_threadsafe(faults.obey, faults.Faults(client_faults=wanted))
        return {"id": 1}


class _Process:
    def __init__(self, program, store, session):
        self.program = program
        self.session = session
        self.status = None
        self.task = None
        self._store = store

    def release(self):
        self.task = asyncio.create_task(self._run())

    def kill(self):
        if self.task is not None:
            self.task.cancel()

    def last_lines(self):
        return getattr(self.program, "output", [])

    async def _run(self):
        _session.set(self.session)
        async with self._store:
            self.status = await self.program.main()


def _wall_s():
    """A module that is imported during a test may keep this function, and has to get the real time afterwards."""
    return now() if isinstance(asyncio._get_running_loop(), VirtualLoop) else _real_wall_s()


def _identify(_identifier, _transport, client):
    yield
    return replace(client, program="service", pid=_session.get(), session=_session.get())
