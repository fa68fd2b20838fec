"""The supervisor: starts what the plan says, restarts what dies, answers the control socket, ends everything.

It is one thread around one selector, with neither an event loop nor a lock, so that it may fork at any time.
A process that dies is started again at once the first time, then after a delay that doubles from
`RESTART_DELAY_S` to `RESTART_DELAY_LIMIT_S`; one that has run for `STABLE_S` starts with no delay again. One that
ends for good, as its exit status says, is left alone; one that must not be started now waits until it may.
It holds the sockets that several processes accept on, so that a connection waits in the kernel while one of
them is being replaced.

A cluster that changes is changed process by process: whoever changes it writes down what it is to be, asks which
processes differ from that (`pending`) and names them one after another (`change`).
"""

from __future__ import annotations

import contextlib
import os
import selectors
import signal
import socket
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from cluster import control
from cluster.components import AT_FIRST_USE
from cluster.components.child import Child, State
from cluster.components.component import StopPhase
from cluster.components.plan import Process
from cluster.errors import ClusterError, NoSuchProcess
from cluster.home import Home
from cluster.supervisor import autoscale, fork, process_table
from cluster.supervisor.autoscale import Numbers
from cluster.supervisor.owner import Owner
from store.component import faults, logs
from store.component.overload import stretched

if TYPE_CHECKING:
    from cluster.faults.leases import Leases

RESTART_DELAY_S = 0.1
RESTART_DELAY_LIMIT_S = 10.0
STABLE_S = 30.0
STOP_GRACE_S = 10.0
HOUSEKEEPING_S = 30.0
LOG_SIZE_LIMIT_BYTES = 16 * 1024 * 1024

log = logs.get("supervisor")


@dataclass(slots=True)
class Supervisor:
    home: Home
    children: dict[str, Child]
    sockets: dict[str, socket.socket]
    facts: dict[str, Any]  # shown by status: network mode, why, …
    exec_: bool = False
    housekeeping: Callable[[], None] = lambda: None
    plan: Callable[[], list[Process]] = list  # what the cluster is to be made of at this moment
    objection: Callable[[Process], str] = lambda _: ""  # why a process must not be started again now
    is_at_home: Callable[[], bool] = lambda: True  # the state directory is still the one it started in
    owner: Owner | None = None  # the process with which the cluster ends
    numbers: Numbers = field(default_factory=Numbers)  # of processes, where they follow the load
    look_at: float = 0.0  # when to look at the load next
    leases: Leases | None = None  # of faults; None until somebody asks for one
    stopping: bool = False
    hurried: bool = False
    is_graceful: bool = True  # at the end, nodes stop their containers before these are killed
    wakeup: socket.socket = field(init=False)
    selector: selectors.BaseSelector = field(default_factory=selectors.DefaultSelector)

    def run(self) -> None:
        """Supervise until a signal or the control socket says to stop."""
        fork.become_subreaper()
        for stale in self.home.faults.glob("*"):  # of a supervisor that was killed
            stale.unlink()
        self.wakeup = self._listen_for_signals()
        listener = control.listen(self.home)
        self.selector.register(listener, selectors.EVENT_READ)
        self.selector.register(self.wakeup, selectors.EVENT_READ)
        if self.owner is not None:
            self.selector.register(self.owner, selectors.EVENT_READ)
        tidy_at = time.monotonic() + HOUSEKEEPING_S
        if not self.exec_:
            fork.import_all(dict.fromkeys(each.process.component for each in self.children.values()))
        for child in self.children.values():
            self._start(child)
        while not self.stopping:
            now = time.monotonic()
            if now >= tidy_at:
                self._tidy()
                tidy_at = now + HOUSEKEEPING_S
            self._follow_load(now)
            self._wait(min(self._next_due(), tidy_at) - now)
            control.serve_one(listener, self._handle)
            self._look_for_owner()
            if self.leases is not None:
                self.leases.expire(everything=self.stopping)
            self._start_due()
        self._stop_all()
        listener.close()
        if self.is_at_home():
            self.home.control.unlink(missing_ok=True)

    def _wait(self, timeout_s: float) -> None:
        """Wait for a signal, a control connection or the timeout; then reap."""
        self.selector.select(max(0.0, timeout_s))
        with contextlib.suppress(BlockingIOError):
            self.wakeup.recv(4096)
        self._reap()

    def _look_for_owner(self) -> None:
        """Stop when the owner has exited, unless somebody has taken the cluster over."""
        if self.owner is not None and self.owner.has_ended():
            self.selector.unregister(self.owner)
            if not self.stopping and self.owner.is_owner():  # nothing of the cluster is kept
                self.stopping, self.is_graceful = True, False
            self.owner = None

    def _listen_for_signals(self) -> socket.socket:
        reader, writer = socket.socketpair()
        reader.setblocking(False)
        writer.setblocking(False)
        signal.set_wakeup_fd(writer.detach(), warn_on_full_buffer=False)
        signal.signal(signal.SIGCHLD, lambda *_: None)
        for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
            signal.signal(number, self._on_stop_signal)
        return reader

    def _on_stop_signal(self, *_: object) -> None:
        """Begin the shutdown; a second signal skips the grace period."""
        self.hurried = self.stopping
        self.stopping = True

    # Starting and restarting

    def _start(self, child: Child) -> None:
        process = child.process
        passed = [self.sockets[name].fileno() for name in process.listen if name in self.sockets]
        argv = [*process.argv, *(f"--listen-fd={descriptor}" for descriptor in passed)]
        os.environ[faults.VARIABLE] = str(self.home.faults / process.name)
        child.pid = fork.start(
            process.component,
            argv,
            self.home.log_of(process.name),
            passed,
            title=process.name,
            exec_=self.exec_,
        )
        del os.environ[faults.VARIABLE]
        child.state, child.started_at = State.RUNNING, time.monotonic()

    def _start_due(self) -> None:
        now = time.monotonic()
        for child in self.children.values():
            if child.state is State.RESTARTING and child.due <= now and not self.stopping:
                self._restart(child, now)
            elif child.pid and 0 < child.end_at <= now:
                child.end_at = 0.0
                os.kill(child.pid, signal.SIGTERM)
            elif child.pid and 0 < child.kill_at <= now:
                log.warning("did not stop in time", process=child.process.name)
                os.kill(child.pid, signal.SIGKILL)
                child.kill_at = now + STOP_GRACE_S
            elif child.pid and 0 < child.resume_at <= now:
                self._signal(child.process.name, "SIGCONT")

    def _restart(self, child: Child, now: float) -> None:
        if why := self.objection(child.process):
            child.due = now + RESTART_DELAY_LIMIT_S
            log.error("not started again", process=child.process.name, reason=why)
            return
        child.restarts += 1
        self._start(child)

    def _next_due(self) -> float:
        due = [child.due for child in self.children.values() if child.state is State.RESTARTING]
        due += [child.end_at or child.kill_at for child in self.children.values() if child.kill_at]
        due += [child.resume_at for child in self.children.values() if child.pid and child.resume_at]
        due += [self.look_at] if self.numbers.components else []
        due += self.leases.due() if self.leases is not None else []
        return min(due, default=time.monotonic() + HOUSEKEEPING_S)

    def _reap(self) -> None:
        by_pid = {child.pid: child for child in self.children.values() if child.pid}
        while True:
            try:
                pid, status = os.waitpid(-1, os.WNOHANG)
            except ChildProcessError:
                return
            if pid == 0:
                return
            if pid in by_pid:
                self._died(by_pid[pid], status)

    def _died(self, child: Child, status: int) -> None:
        was_killed = 0 < child.killed_pid == child.pid
        child.last_exit, child.pid = _describe(status), 0
        if self.stopping:
            child.state = State.STOPPED
            return
        if child.kill_at:
            self._succeed(child)
            return
        if os.WIFEXITED(status) and (meaning := child.process.final.get(os.WEXITSTATUS(status))):
            child.state, child.last_exit = State.STOPPED, f"{child.last_exit} ({meaning})"
            log.warning("process ended for good", process=child.process.name, how=child.last_exit)
            return
        now = time.monotonic()
        stable = now - child.started_at >= STABLE_S or child.restarts == 0 or was_killed
        child.delay_s = 0.0 if stable else min(max(child.delay_s * 2, RESTART_DELAY_S), RESTART_DELAY_LIMIT_S)
        child.state, child.due = State.RESTARTING, max(now + child.delay_s, child.down_until)
        log.warning(
            "process ended", process=child.process.name, how=child.last_exit, restart_in_s=child.delay_s
        )

    # The control socket

    def _handle(self, request: dict[str, Any]) -> dict[str, Any]:
        match request.get("op"):
            case "status":
                rows = [self._show(each) for each in self.children.values()]
                return {**self.facts, "by_load": self.numbers.shown(), "processes": rows}
            case "signal":
                for_s = float(request.get("for_s") or 0.0)
                return self._signal(str(request.get("process")), str(request.get("signal")), for_s)
            case "inject" | "heal" | "faults":
                return self._leases().handle(request)
            case "pending":
                return {"processes": list(self._pending())}
            case "use":
                self.numbers.use(str(request.get("component")))
                self._change_number(str(request.get("component")))
                return {}
            case "change":
                return self._change(str(request.get("process")))
            case "start":
                return self._start_besides(str(request["program"]), list(request["argv"]))
            case "stop":
                self.stopping, self.is_graceful = True, not request.get("now")
                return {}
            case other:
                raise ClusterError(f"unknown operation {other!r}")

    def _show(self, child: Child) -> dict[str, Any]:
        return {
            **child.process.as_json(),
            "state": "stopping" if child.kill_at else child.state,
            "pid": child.pid,
            "restarts": child.restarts,
            "uptime_s": round(time.monotonic() - child.started_at, 1) if child.pid else 0,
            "last_exit": child.last_exit,
            "faults": self.leases.of(child.process.name) if self.leases is not None else [],
        }

    def _leases(self) -> Leases:
        if self.leases is None:
            from cluster.faults.leases import Leases  # most clusters never need it

            self.leases = Leases(
                self.home, lambda: self.children, self._signal, self.facts.get("network") == "netns"
            )
        return self.leases

    def _signal(self, name: str, text: str, for_s: float = 0.0) -> dict[str, Any]:
        """Send a signal to a process. A pause ends after `for_s` at the latest."""
        child = self.children.get(name)
        if child is None:
            raise NoSuchProcess(f"there is no process {name!r}; `balsa status` lists the processes")
        if not child.pid:
            raise NoSuchProcess(f"{name} is not running ({child.state})")
        number = signal.Signals[text]
        os.kill(child.pid, number)
        child.resume_at = time.monotonic() + for_s if for_s else 0.0
        if number is signal.SIGSTOP:
            child.state = State.PAUSED
        elif number is signal.SIGCONT:
            child.state = State.RUNNING
        elif number is signal.SIGKILL:
            child.killed_pid = child.pid
        log.info("signalled", process=name, signal=text)
        return {"pid": child.pid}

    def _start_besides(self, program: str, argv: list[str]) -> dict[str, Any]:
        """Start a helper of a command, which is not restarted and ends with the cluster at the latest."""
        if program not in AT_FIRST_USE:
            raise ClusterError(f"unknown program {program!r}")
        log_file = self.home.log_of(program)
        return {"pid": fork.start(program, argv, log_file, (), title=program, exec_=self.exec_)}

    # Changing

    def _pending(self) -> dict[str, Process | None]:
        """Map each outdated process to its replacement, or to None if it is to end, in the order of starting."""
        wanted = {each.name: each for each in self.plan()}
        now = {
            name: child.successor if child.kill_at else child.process for name, child in self.children.items()
        }
        gone = dict.fromkeys(name for name in now if name not in wanted)
        return {**{name: each for name, each in wanted.items() if now.get(name) != each}, **gone}

    def _change(self, name: str) -> dict[str, Any]:
        pending = self._pending()
        if name not in pending:
            return {}
        successor, child = pending[name], self.children.get(name)
        log.info("changing", process=name, to_end=successor is None)
        if child is None and successor is not None:
            self._add(successor)
            return {}
        assert child is not None  # what is there neither now nor later is not pending
        parting_s = child.process.parting_s if successor is None else 0.0
        now = time.monotonic()
        child.successor, child.kill_at = successor, now + parting_s + STOP_GRACE_S
        child.end_at = now + parting_s if parting_s else 0.0
        if child.pid:
            os.kill(child.pid, signal.SIGCONT)
            os.kill(child.pid, signal.SIGUSR1 if parting_s else signal.SIGTERM)
        else:
            self._succeed(child)
        return {}

    def _follow_load(self, now: float) -> None:
        if not self.numbers.components or now < self.look_at:
            return
        self.look_at = now + autoscale.SAMPLE_INTERVAL_S
        for component in self.numbers.components:
            children = [each for each in self.children.values() if each.process.component == component]
            settled = all(_is_settled(each, now) for each in children)
            if self.numbers.look(component, now, [each.pid for each in children] if settled else []):
                self._change_number(component)

    def _change_number(self, component: str) -> None:
        """Start or end processes of one component; other pending changes are left to the command that made them."""
        try:
            for name, successor in self._pending().items():
                child = self.children.get(name)
                process = successor or (child.process if child else None)
                if process and process.component == component and (child is None or successor is None):
                    self._change(name)
        except ClusterError as error:
            log.error("cannot follow the load", component=component, reason=error)

    def _add(self, process: Process) -> None:
        child = Child(process)
        order = {name: place for place, name in enumerate([each.name for each in self.plan()])}
        everyone = {**self.children, process.name: child}
        self.children = {
            name: everyone[name] for name in sorted(everyone, key=lambda name: order.get(name, 0))
        }
        self._start(child)

    def _succeed(self, child: Child) -> None:
        """Start the replacement of a process that has ended on request, or forget the process."""
        if child.successor is None:
            del self.children[child.process.name]
            return
        self.children[child.process.name] = successor = Child(child.successor)
        self._start(successor)

    # Ending

    def _stop_all(self) -> None:
        self.stopping = True
        for phase in StopPhase:
            self._stop([child for child in self.children.values() if child.process.stop_phase is phase])
        process_table.kill_descendants(os.getpid())
        log.info("stopped")

    def _stop(self, children: list[Child]) -> None:
        for child in children:
            if child.pid:
                os.kill(child.pid, signal.SIGCONT)
                with_containers = self.is_graceful and child.process.component == "node"
                os.kill(child.pid, signal.SIGUSR1 if with_containers else signal.SIGTERM)
        deadline = time.monotonic() + stretched(STOP_GRACE_S)
        while any(child.pid for child in children) and time.monotonic() < deadline and not self.hurried:
            self._wait(0.05)
        for child in children:
            if child.pid:
                log.warning("did not stop in time", process=child.process.name)
                os.kill(child.pid, signal.SIGKILL)

    # Housekeeping

    def _tidy(self) -> None:
        if not self.is_at_home():
            log.error("the state directory is gone: stopping", directory=self.home.root)
            self.stopping = True
            return
        for child in self.children.values():
            _bound_log(self.home, child.process.name)
        _bound_log(self.home, "supervisor")
        self.housekeeping()


def _is_settled(child: Child, now: float) -> bool:
    return child.state is State.RUNNING and not child.kill_at and now - child.started_at >= autoscale.SETTLE_S


def _bound_log(home: Home, name: str) -> None:
    """Keep the last part of a log that has grown too long. Writers append, so they go on at the new end."""
    path = home.log_of(name)
    try:
        if path.stat().st_size > LOG_SIZE_LIMIT_BYTES:
            path.with_suffix(".log.1").write_bytes(path.read_bytes())
            os.truncate(path, 0)
    except OSError as error:
        log.warning("cannot rotate a log", path=path, error=error)


def _describe(status: int) -> str:
    if os.WIFSIGNALED(status):
        return signal.Signals(os.WTERMSIG(status)).name
    return f"exit {os.WEXITSTATUS(status)}"
