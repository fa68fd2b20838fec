"""The supervisor: starts what the plan says, restarts what dies, answers the control socket, ends everything.

It is one thread around one selector, with neither an event loop nor a lock, so that it may fork at any time.
A process that dies is started again at once the first time, then after a delay that doubles from
`RESTART_DELAY_S` to `RESTART_DELAY_LIMIT_S`; one that has run for `STABLE_S` starts with no delay again. One that
ends for good, as its exit status says, is left alone; one that must not be started now waits until it may.
One that hangs is killed, and one that the kernel cannot start counts as having ended. The supervisor holds the
listening sockets, so that a connection waits in the kernel while a process is being replaced. It can be killed
itself: succession.py says how another takes over.

A cluster that changes is changed process by process: whoever changes it writes down what it is to be, asks which
processes differ from that (`pending`) and names them one after another (`change`).
"""

from __future__ import annotations

import contextlib
import os
import selectors
import shutil
import signal
import socket
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from itertools import groupby
from typing import Any, cast

from cluster import control, shortages, source
from cluster.components import AT_FIRST_USE, COMPONENTS
from cluster.components.child import Child, State
from cluster.components.component import StopPhase
from cluster.components.plan import Process
from cluster.errors import ClusterError, NoSuchProcess
from cluster.faults.leases import Leases
from cluster.home import Home
from cluster.supervisor import autoscale, fork, process_table, requests, reserves, spawn, watchdog
from cluster.supervisor.autoscale import Numbers
from cluster.supervisor.listeners import Listeners
from cluster.supervisor.owner import Owner
from cluster.supervisor.watchdog import Watchdog
from node import linux
from node.runtime.process import decisions
from store.component import logs, shortage
from store.component.overload import stretched
from store.component.process import allow_open_files
from store.component.shortage import Shortage
from store.component.ticks import until_tick

RESTART_DELAY_S = 0.1
RESTART_DELAY_LIMIT_S = 10.0
STABLE_S = 30.0
STOP_GRACE_S = 10.0
HOUSEKEEPING_S = 30.0
LOG_SIZE_LIMIT_BYTES = 16 * 1024 * 1024
_ERROR_DELAY_S = 0.5  # after a turn of the loop that has failed
_SPARE_PROCESSES = 32  # beside those of the plan: standbys and helpers
_DISK_TRIES, _DISK_RETRY_S = (
    3,
    60.0,
)  # after so many restarts on a disk that is still short, one in each interval
_STARTED_FIRST = ("store", "apiserver", "node")
_ALONE_PARTING = 0.25  # of the usual time, for a process whose clients have nobody else to go to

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
    # Not epoll, whose list of descriptors a fork would share.
    selector: selectors.BaseSelector = field(default_factory=selectors.PollSelector)
    listener: socket.socket | None = None  # the control socket
    listeners: Listeners = field(default_factory=Listeners)
    repair_network: Callable[[], bool] = lambda: False  # makes it again if it is lost, and says so
    helpers: list[Child] = field(default_factory=list)  # they are not restarted
    _watchdog: Watchdog = field(init=False, default_factory=Watchdog)
    _freezers: list[int] = field(init=False, default_factory=list)  # pidfds of commands that stop processes
    _spare: reserves.SpareDescriptors = field(init=False, default_factory=reserves.SpareDescriptors)
    _oom_kills: reserves.OomKills = field(init=False, default_factory=reserves.OomKills)
    _wakeup_writer: int = field(init=False, default=-1)
    _check_at: float = field(init=False, default=0.0)
    _tidy_at: float = field(init=False, default=0.0)

    def run(self) -> None:
        """Supervise until a signal or the control socket says to stop."""
        with reserves.limiting_processes(lambda: len(self.children) + _SPARE_PROCESSES):
            self._begin()
            with contextlib.closing(self._spare):
                self._supervise()
            self._stop_all()
        assert self.listener is not None
        self.listener.close()
        if self.is_at_home():
            with contextlib.suppress(OSError):  # on a read-only disk; the next start removes it
                self.home.control.unlink()

    def _supervise(self) -> None:
        while not self.stopping:
            try:
                self._turn()
            except Exception:  # the cluster is worth more than whatever has failed
                log.exception("unexpected error")
                self._show_life()
                time.sleep(_ERROR_DELAY_S)
                allow_open_files()  # below the number of its descriptors, poll(2) fails

    def _begin(self) -> None:
        """Start the processes, or adopt those of the code that ran before an upgrade."""
        identified = fork.begin_in_child(source.identify)  # on a core that is idle now
        fork.become_subreaper()
        allow_open_files()
        for stale in self.home.faults.glob("*"):  # of a cluster that has crashed
            stale.unlink()
        self.wakeup = self._listen_for_signals()
        is_upgrade = self.listener is not None
        self.listener = self.listener or control.listen(self.home)
        self.selector.register(self.listener, selectors.EVENT_READ)
        if self.owner is not None:
            self.selector.register(self.owner, selectors.EVENT_READ)
        self._tidy_at = time.monotonic() + HOUSEKEEPING_S
        run = self.facts.setdefault("run", decisions.session_of(os.getpid()))
        os.environ[decisions.SESSION_VARIABLE] = run
        self.facts.pop("code", None)
        for _, wave in groupby(sorted(self.children.values(), key=_wave), _wave):
            self._take_on(list(wave), is_upgrade)
        self.facts["code"] = identified()

    def _take_on(self, children: list[Child], is_upgrade: bool) -> None:
        if not self.exec_:
            fork.import_all(dict.fromkeys(each.process.component for each in children))
        for child in children:
            if child.handles is not None:
                self.selector.register(child.handles.pidfd, selectors.EVENT_READ)
            elif not is_upgrade:
                self._start(child)

    def _turn(self) -> None:
        self._checkpoint()
        now = time.monotonic()
        if now >= self._check_at:
            self._check_at = now + until_tick(watchdog.LOOK_INTERVAL_S, now)
            self._check(now)
        if self.stopping:
            return
        if now >= self._tidy_at:
            self._tidy_at = now + HOUSEKEEPING_S
            self._tidy()
        self._follow_load(now)
        self._checkpoint()
        self._spare.hold()
        self._wait(self._next_due() - time.monotonic())
        self._serve()
        self._look_for_owner()
        if self.leases is not None:
            self.leases.expire(everything=self.stopping)
        self._start_due()

    def _wait(self, timeout_s: float) -> None:
        """Wait for a signal, a control connection, an exit or the timeout; then reap."""
        self.selector.select(max(0.0, timeout_s))
        with contextlib.suppress(BlockingIOError):
            self.wakeup.recv(4096)
        self._reap()

    def _check(self, now: float) -> None:
        """Kill the processes that hang, and restart those whose network is lost."""
        self._show_life()
        if not self.is_at_home():  # at once, or our processes would write into the next cluster there
            log.error("the state directory is gone: stopping", directory=self.home.root)
            self.stopping, self.hurried, self.is_graceful = True, True, False
            return
        self._oom_kills.sample()
        self.listeners.tidy(self.children, now)
        for ended in [each for each in self._freezers if linux.has_ended(each)]:
            self._freezers.remove(ended)
            os.close(ended)
        if self.repair_network():
            self._restart_in_new_network()
        for child in self._watchdog.look(filter(self._should_respond, self.children.values())):
            log.warning("killing a process that hangs", process=child.process.name)
            child.is_hung, child.killed_pid = True, child.pid
            _kill(child, signal.SIGKILL)

    def _restart_in_new_network(self) -> None:
        log.warning("the holder of the network has ended; restarting pods, and the processes that reach them")
        planned = {each.name: each for each in self.plan()}
        for name, child in self.children.items():
            if name in planned and COMPONENTS[child.process.component].uses_network:
                child.process, child.killed_pid = planned[name], child.pid
                child.successor = child.successor and planned[name]
                if child.pid:
                    _kill(child, signal.SIGKILL)

    def _should_respond(self, child: Child) -> bool:
        has_fault = self.leases is not None and self.leases.of(child.process.name)
        return child.state is State.RUNNING and not (child.kill_at or has_fault or self._freezers)

    # For a supervisor that can be replaced; see succession.py

    def _checkpoint(self) -> None:
        """Let a successor know all that has changed."""

    def _show_life(self) -> None:
        """Show a successor that we do not hang."""

    def _upgrade(self, argv: list[str]) -> dict[str, Any]:
        raise ClusterError("this supervisor cannot be upgraded")

    # Signals, and the owner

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
        self._wakeup_writer = writer.detach()
        self.selector.register(reader, selectors.EVENT_READ)
        self._handle_signals()
        return reader

    def _handle_signals(self) -> None:
        """Install the handlers. This opens nothing, so a standby can take over when no descriptor is left."""
        signal.set_wakeup_fd(self._wakeup_writer, warn_on_full_buffer=False)
        signal.signal(signal.SIGCHLD, lambda *_: None)
        for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
            signal.signal(number, self._on_stop_signal)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, fork.HANDLED)

    def _on_stop_signal(self, *_: object) -> None:
        """Begin the shutdown; a second signal skips the grace period."""
        self.hurried = self.stopping
        self.stopping = True

    # Starting and restarting

    def _start(self, child: Child) -> None:
        process = child.process
        passed = [self.sockets[name].fileno() for name in process.listen if name in self.sockets]
        argv = [*process.argv, *(f"--listen-fd={descriptor}" for descriptor in passed)]
        child.is_executed = self._needs_exec(child)
        try:
            child.pid, child.handles = spawn.component(self.home, process, argv, passed, child.is_executed)
        except OSError as error:
            child.shortage, child.has_crashed = shortage.behind(error), True
            child.last_exit = f"not started ({child.shortage or error.strerror})"
            self._restart_later(child, is_stable=False)
            return
        self.selector.register(child.handles.pidfd, selectors.EVENT_READ)
        child.state, child.started_at, child.is_outdated = State.RUNNING, time.monotonic(), False

    def _needs_exec(self, child: Child) -> bool:
        """After a `git pull`, a fork would mix our code with the modules that it imports later. So the process runs
        what is on the disk; but if that has just crashed, ours gets a try."""
        if self.exec_ or "code" not in self.facts:
            return self.exec_
        return not (child.is_executed and child.has_crashed) and not source.is_same(self.facts["code"])

    def _start_helper(self, name: str, start: Callable[[int], int]) -> int:
        """Start a process that is not restarted, and ends with the cluster at the latest; return its PID."""
        pid, handles = spawn.tied(lambda lifeline, _: start(lifeline))
        self.helpers.append(Child(Process(name, name, (), 0), State.RUNNING, pid, handles=handles))
        self.selector.register(handles.pidfd, selectors.EVENT_READ)
        return pid

    def _start_due(self) -> None:
        now = time.monotonic()
        for child in self.children.values():
            if child.state is State.RESTARTING and child.due <= now and not self.stopping:
                self._restart(child, now)
            elif child.pid and 0 < child.end_at <= now:
                child.end_at = 0.0
                _kill(child, signal.SIGTERM)
            elif child.pid and 0 < child.kill_at <= now:
                log.warning("did not stop in time", process=child.process.name)
                _kill(child, signal.SIGKILL)
                child.kill_at = now + STOP_GRACE_S
            elif child.pid and 0 < child.resume_at <= now:
                self._signal(child.process.name, "SIGCONT")

    def _restart(self, child: Child, now: float) -> None:
        if self._waits_for_disk(child, now):
            child.due = now + watchdog.LOOK_INTERVAL_S
            return
        if why := self.objection(child.process):
            child.due = now + RESTART_DELAY_LIMIT_S
            log.error("not started again", process=child.process.name, reason=why)
            return
        child.restarts += 1
        child.due = now + RESTART_DELAY_LIMIT_S  # if the start fails in a way that nobody has foreseen
        self._start(child)

    def _waits_for_disk(self, child: Child, now: float) -> bool:
        """Report whether a restart would be in vain. A store member reads all its data before its first write."""
        return (
            child.shortage in (Shortage.DISK, Shortage.READ_ONLY)
            and child.restarts >= _DISK_TRIES
            and now - child.started_at < _DISK_RETRY_S
            and shortages.is_disk_short(self.home)
        )

    def _next_due(self) -> float:
        due = [child.due for child in self.children.values() if child.state is State.RESTARTING]
        due += [child.end_at or child.kill_at for child in self.children.values() if child.kill_at]
        due += [child.resume_at for child in self.children.values() if child.pid and child.resume_at]
        due += [self.look_at] if self.numbers.components else []
        due += self.leases.due() if self.leases is not None else []
        return min([*due, self._check_at])

    def _reap(self) -> None:
        """Find the processes that have ended. Those that we have adopted are not our children."""
        statuses: dict[int, int] = {}
        with contextlib.suppress(ChildProcessError):
            while (reaped := os.waitpid(-1, os.WNOHANG))[0]:
                statuses[reaped[0]] = reaped[1]
        for child in filter(_has_ended, list(self.children.values())):
            self._died(child, statuses.get(child.pid, process_table.exit_status(child.pid)))
        for helper in list(filter(_has_ended, self.helpers)):
            self._let_go(helper)
            self.helpers.remove(helper)

    def _let_go(self, child: Child) -> None:
        if child.handles is not None:
            self.selector.unregister(child.handles.pidfd)
            for descriptor in child.handles:
                os.close(descriptor)
        child.pid, child.handles = 0, None

    def _died(self, child: Child, status: int | None) -> None:
        """`status`: the wait status, if it is known."""
        was_killed = 0 < child.killed_pid == child.pid
        status = signal.SIGKILL if was_killed and status is None else status
        child.shortage = None if was_killed else self._shortage_of(status)
        child.last_exit = "hung" if child.is_hung else _describe(status)
        child.last_exit += f" ({child.shortage})" if child.shortage else ""
        child.has_crashed, child.is_hung = _is_crash(status) or child.shortage is not None, False
        self._let_go(child)
        if self.stopping:
            child.state = State.STOPPED
            return
        if child.kill_at:
            self._succeed(child)
            return
        if status is not None and (meaning := child.process.final.get(os.waitstatus_to_exitcode(status))):
            child.state, child.last_exit = State.STOPPED, f"{child.last_exit} ({meaning})"
            log.warning("process ended for good", process=child.process.name, how=child.last_exit)
            return
        ran_s = time.monotonic() - child.started_at
        self._restart_later(child, is_stable=ran_s >= STABLE_S or child.restarts == 0 or was_killed)

    def _shortage_of(self, status: int | None) -> Shortage | None:
        """Return what a process has run out of, by its wait status."""
        code = None if status is None else os.waitstatus_to_exitcode(status)
        if code in (None, -signal.SIGKILL) and self._oom_kills.are_recent():
            return Shortage.MEMORY
        return shortage.of_exit_status(code or 0)

    def _restart_later(self, child: Child, is_stable: bool) -> None:
        backoff_s = min(max(child.delay_s * 2, RESTART_DELAY_S), RESTART_DELAY_LIMIT_S)
        child.delay_s = 0.0 if is_stable else backoff_s
        child.state, child.due = State.RESTARTING, max(time.monotonic() + child.delay_s, child.down_until)
        log.warning(
            "process ended", process=child.process.name, how=child.last_exit, restart_in_s=child.delay_s
        )

    # The control socket

    def _serve(self) -> None:
        assert self.listener is not None
        try:
            control.serve_one(self.listener, self._answer)
        except OSError:  # no descriptor is left for the connection
            self._spare.close()
            control.serve_one(self.listener, self._answer)

    def _answer(self, request: control.Message) -> Mapping[str, Any]:
        """Handle a request. A successor knows what it has changed before the client hears of it."""
        try:
            return self._handle(request)
        except ClusterError:
            raise
        except Exception as error:
            log.exception("a request has failed", op=request.get("op"))
            raise ClusterError(f"the supervisor cannot do that: {error!r}") from error
        finally:
            self._checkpoint()

    def _handle(self, message: control.Message) -> Mapping[str, Any]:
        request = requests.checked(message)
        match request["op"]:
            case "status":
                return self._status()
            case "signal":
                return self._signal(request["process"], request["signal"], request.get("for_s", 0.0))
            case "inject":
                return self._inject(request)
            case "heal" | "faults":
                return self._leases().handle(dict(request))
            case "pending":
                return {"processes": list(self._pending())}
            case "use":
                return self._use(request["component"])
            case "change":
                return self._change(request["process"])
            case "start":
                return self._start_besides(request["program"], request["argv"])
            case "freezing":
                self._freezers.append(spawn.pidfd_of(request["holder"]))
            case "listen":
                return self.listeners.listen(request, self.children)
            case "release":
                return self.listeners.release(request, self.children)
            case "handover":
                return self.listeners.handover(request, self.children)
            case "upgrade":
                return self._upgrade(request["argv"])
            case "renew":  # nothing here has certificates
                return {"restarted": []}
            case "stop":
                self.stopping, self.is_graceful = True, not request.get("now")
        return {}

    def _status(self) -> control.Status:
        return {
            **cast(control.Status, self.facts),
            "by_load": self.numbers.shown(),
            "processes": [self._show(each) for each in self.children.values()],
        }

    def _show(self, child: Child) -> control.ProcessStatus:
        process, leases = child.process, self.leases
        return {
            **process.as_json(),
            "state": "stopping" if child.kill_at else child.state,
            "pid": child.pid,
            "restarts": child.restarts,
            "uptime_s": round(time.monotonic() - child.started_at, 1) if child.pid else 0,
            "last_exit": child.last_exit,
            "crashed": child.has_crashed,
            "outdated": child.is_outdated and bool(child.pid),
            "faults": leases.of(process.name) if leases is not None else [],
            "cut_off": leases is not None and leases.is_cut_off(process.name),
            "shortage": child.shortage or "",
        }

    def _leases(self) -> Leases:
        if self.leases is None:
            self.leases = Leases(
                self.home, lambda: self.children, self._signal, self.facts.get("network") == "netns"
            )
        return self.leases

    def _inject(self, request: control.Inject) -> dict[str, Any]:
        return self._leases().handle(dict(request))

    def _signal(self, name: str, text: str, for_s: float = 0.0) -> dict[str, Any]:
        """Send a signal to a process. A pause ends after `for_s` at the latest."""
        number = signal.Signals[text]
        child = self.children.get(name)
        if child is None:
            raise NoSuchProcess(f"there is no process {name!r}; `balsa status` lists the processes")
        if not child.pid:
            raise NoSuchProcess(f"{name} is not running ({child.state})")
        _kill(child, number)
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
        if program not in AT_FIRST_USE:
            raise ClusterError(f"unknown program {program!r}")
        log_file, exec_ = self.home.log_of(program), self.exec_ or not source.is_same(self.facts.get("code"))

        def start(lifeline: int) -> int:
            return fork.start(program, argv, log_file, (), title=program, exec_=exec_, lifeline=lifeline)

        return {"pid": self._start_helper(program, start)}

    def _use(self, component: str) -> dict[str, Any]:
        if component not in COMPONENTS:
            raise ClusterError(f"unknown component {component!r}")
        self.numbers.use(component)
        self._change_number(component)
        return {}

    # Changing

    def _pending(self) -> dict[str, Process | None]:
        """Map each outdated process to its replacement, or to None if it is to end, in the order of starting."""
        wanted = {each.name: each for each in self.plan()}
        now = {
            name: child.successor if child.kill_at else child.process for name, child in self.children.items()
        }
        old = {
            name for name, each in self.children.items() if each.is_outdated and each.pid and not each.kill_at
        }
        gone = dict.fromkeys(name for name in now if name not in wanted)
        return {
            **{name: each for name, each in wanted.items() if now.get(name) != each or name in old},
            **gone,
        }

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
        replicas = sum(each.process.component == child.process.component for each in self.children.values())
        parting_s = child.process.parting_s * (1.0 if replicas > 1 else _ALONE_PARTING)
        now = time.monotonic()
        child.successor, child.kill_at = successor, now + parting_s + STOP_GRACE_S
        child.end_at = now + parting_s if parting_s else 0.0
        if child.pid:
            _kill(child, signal.SIGCONT)
            _kill(child, signal.SIGUSR1 if parting_s else signal.SIGTERM)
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
        child = Child(process, State.RESTARTING)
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
        self.children[child.process.name] = successor = Child(child.successor, State.RESTARTING)
        self._start(successor)

    # Ending

    def _stop_all(self) -> None:
        """A successor finishes this if we are killed."""
        self.stopping = True
        self._checkpoint()
        assert self.listener is not None
        self.selector.unregister(self.listener)
        try:
            for phase in StopPhase:
                self._stop([child for child in self.children.values() if child.process.stop_phase is phase])
        except Exception:  # a successor would fail in the same way, and so would each after it
            log.exception("cannot stop in order; killing all processes")
        for child in (*self.children.values(), *self.helpers):
            if child.handles is not None:
                _kill(child, signal.SIGKILL)
                linux.has_ended(child.handles.pidfd, STOP_GRACE_S)
        self._end_descendants()
        log.info("stopped")

    def _end_descendants(self) -> None:
        process_table.kill_descendants(os.getpid())

    def _stop(self, children: list[Child]) -> None:
        for child in children:
            if child.pid:
                _kill(child, signal.SIGCONT)
                with_containers = self.is_graceful and child.process.component == "node"
                _kill(child, signal.SIGUSR1 if with_containers else signal.SIGTERM)
        deadline = time.monotonic() + stretched(STOP_GRACE_S)
        while any(child.pid for child in children) and time.monotonic() < deadline and not self.hurried:
            self._show_life()
            self._wait(0.05)
        for child in children:
            if child.pid:
                if not self.hurried:
                    log.warning("did not stop in time", process=child.process.name)
                _kill(child, signal.SIGKILL)

    # Housekeeping

    def _tidy(self) -> None:
        for child in self.children.values():
            _bound_log(self.home, child.process.name)
        _bound_log(self.home, "supervisor")
        self.housekeeping()


def _wave(child: Child) -> int:
    """The store elects a leader, the API servers fill it and the nodes set up, each while the next are imported."""
    component = child.process.component
    return _STARTED_FIRST.index(component) if component in _STARTED_FIRST else len(_STARTED_FIRST)


def _kill(child: Child, number: signal.Signals) -> None:
    with contextlib.suppress(ProcessLookupError):  # an adopted process is reaped by somebody else
        os.kill(child.pid, number)


def _has_ended(child: Child) -> bool:
    return child.handles is not None and linux.has_ended(child.handles.pidfd)


def _is_settled(child: Child, now: float) -> bool:
    return child.state is State.RUNNING and not child.kill_at and now - child.started_at >= autoscale.SETTLE_S


def _bound_log(home: Home, name: str) -> None:
    """Empty a log that has grown too long, and keep a copy if the disk has room for one. Writers append, so they go
    on at the new end."""
    path = home.log_of(name)
    try:
        if path.stat().st_size > LOG_SIZE_LIMIT_BYTES:
            try:
                shutil.copyfile(path, path.with_suffix(".log.1"))
            finally:
                os.truncate(path, 0)
    except OSError as error:
        log.warning("cannot rotate a log", path=path, error=error)


def _describe(status: int | None) -> str:
    if status is None:
        return "ended"
    if os.WIFSIGNALED(status):
        number = os.WTERMSIG(status)
        return signal.Signals(number).name if number in tuple(signal.Signals) else f"signal {number}"
    return f"exit {os.WEXITSTATUS(status)}"


def _is_crash(status: int | None) -> bool:
    faults = (signal.SIGSEGV, signal.SIGBUS, signal.SIGILL, signal.SIGABRT)
    return status is not None and (os.WIFEXITED(status) or os.WTERMSIG(status) in faults)
