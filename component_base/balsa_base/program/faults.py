"""The hooks by which `balsa chaos` injects faults into this process.

Whoever starts a process may name a file in BALSA_FAULTS. The process reads it at its start and whenever SIGNAL
comes. Without the variable, or without the file, nothing is wrong, and a hook is the test of one attribute:

    if faults.now.network:
        await faults.cross()

What a process sees of a renewal of credentials, it writes to a second file beside that one, which `notes_of` reads.
"""

import asyncio
import json
import os
import resource
import signal
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from balsa_base.program.client_faults import ClientFault

VARIABLE = "BALSA_FAULTS"
SIGNAL = signal.SIGURG  # a process that has no handler yet ignores it
CUT_INTERVAL_S = 0.05
CORDON_ANNOTATION = "balsa.dev/cordoned-by-chaos"  # a Node has it while the fault `drain` keeps it cordoned
_DELAY_STEP_S = 0.5
_MAX_NOTES = 64  # for one pod in one renewal; further subjects are not noted

Notes = dict[str, Any]  # what was seen of one pod, by subject


@dataclass(frozen=True, slots=True)
class Renewal:
    """A renewal of the tokens or the mounted Secrets of some pods. Times are those of the wall clock."""

    pods: tuple[str, ...]  # UIDs
    since_s: float  # It identifies the renewal. A token that was issued before is old.
    refused_from_s: float = 0.0  # API servers refuse old tokens from then on
    secrets: tuple[str, ...] = ()  # by name
    certificates: tuple[tuple[str, str], ...] = ()  # in those Secrets, each PEM block and its replacement


class Faults:
    """The faults injected into this process.

    A `deaf` process receives nothing, a `mute` one sends nothing, and what it receives is late by `delay_s`. Its
    DNS server does what `dns` says: "fail" or "silent". With `full_disk`, the kernel refuses every write to a file.
    `cut_peers` are the members of the store with which it exchanges no messages. With `drained`, its node stays
    cordoned, and `paused_pods` are the pods of that node that the supervisor has stopped. The renewals are given as
    the fields of a `Renewal`. With `power_loss`, a member of the store drops what it has not synced, and dies.
    Its `client_faults` are given as the fields of a `ClientFault`.
    """

    def __init__(
        self,
        deaf: bool = False,
        mute: bool = False,
        delay_s: float = 0.0,
        sync_delay_s: float = 0.0,
        disk_error: int = 0,
        clock_ahead_s: float = 0.0,
        dns: str = "",
        full_disk: bool = False,
        cut_peers: Iterable[str] = (),
        drained: bool = False,
        paused_pods: Iterable[str] = (),
        token_renewal: Mapping[str, Any] | None = None,
        secret_renewal: Mapping[str, Any] | None = None,
        power_loss: bool = False,
        client_faults: Iterable[Mapping[str, Any]] = (),
    ) -> None:
        self.deaf = deaf
        self.mute = mute
        self.delay_s = delay_s
        self.sync_delay_s = sync_delay_s
        self.disk_error = disk_error
        self.clock_ahead_s = clock_ahead_s
        self.dns = dns
        self.full_disk = full_disk
        self.cut_peers = frozenset(cut_peers)
        self.drained = drained
        self.paused_pods = frozenset(paused_pods)
        self.token_renewal = Renewal(**token_renewal) if token_renewal else None
        self.secret_renewal = Renewal(**secret_renewal) if secret_renewal else None
        self.power_loss = power_loss
        self.client_faults = tuple(map(_client_fault, client_faults))
        self.network = deaf or mute or delay_s > 0 or bool(self.cut_peers)

    def is_deaf_to(self, peer: str) -> bool:
        return self.deaf or peer in self.cut_peers

    def is_mute_to(self, peer: str) -> bool:
        return self.mute or peer in self.cut_peers


def _client_fault(fields: Mapping[str, Any]) -> ClientFault:
    # Every client imports this module. Only the store's members get such faults, and they have the import already.
    from balsa_base.program.client_faults import ClientFault

    return ClientFault(**{**fields, "clients": tuple(fields["clients"])})


now = Faults()
directory: Path | None = None  # the directory of the fault files, if this process has one
_notes_file: Path | None = None
_notes: dict[str, dict[str, Notes]] = {}  # by a renewal's `since_s` and a pod's UID
_followers: list[Callable[[], object]] = []
_true_s = time.time
_true_ns = time.time_ns


def tell(path: Path, pid: int, wanted: dict[str, Any]) -> None:
    """Tell a process which chaos faults to simulate: write them to its fault file, and signal it to read that.

    `wanted` holds arguments of `Faults`. `pid` is 0 while the process does not run.
    """
    _publish(path, wanted)
    if pid:
        os.kill(pid, SIGNAL)


def listen() -> None:
    """Apply the chaos faults in the file that BALSA_FAULTS names, now and whenever the process is signalled.

    The variable is removed from the environment, because nobody would tell child processes that a fault is over.
    """
    global directory, _notes_file
    if name := os.environ.pop(VARIABLE, ""):
        directory, _notes_file = Path(name).parent, _notes_file_for(Path(name))
        asyncio.get_running_loop().add_signal_handler(SIGNAL, _read, Path(name))
        _read(Path(name))


def _read(path: Path) -> None:
    try:
        wanted = json.loads(path.read_bytes())
    except FileNotFoundError:
        wanted = {}
    if (faults := Faults(**wanted)).full_disk != now.full_disk:
        _limit_files(faults.full_disk)
    obey(faults)


def _limit_files(is_full: bool) -> None:
    """Simulate a full disk by a file size limit of 0, or lift that limit.

    Every write to a regular file then fails with EFBIG, whichever code makes it. Any user may set the limit, and it
    fills no disk that others need.
    """
    hard = resource.getrlimit(resource.RLIMIT_FSIZE)[1]
    resource.setrlimit(resource.RLIMIT_FSIZE, (0 if is_full else hard, hard))


def obey(wanted: Faults) -> None:
    """Put these faults in force in this process, and notify those who follow them."""
    global now
    now = wanted
    time.time, time.time_ns = (wall_s, _wall_ns) if wanted.clock_ahead_s else (_true_s, _true_ns)
    in_force = {_renewal_key(renewal) for renewal in (wanted.token_renewal, wanted.secret_renewal) if renewal}
    for key in _notes.keys() - in_force:
        del _notes[key]
    _write_notes()
    for follower in _followers:
        follower()


@contextmanager
def following(follower: Callable[[], object]) -> Iterator[None]:
    """Call a function whenever the faults of this process have changed, while the block runs."""
    _followers.append(follower)
    try:
        yield
    finally:
        _followers.remove(follower)


def note(renewal: Renewal, pod: str, subject: str, value: object) -> None:
    """Note something about a pod for the run that has caused a renewal. It is forgotten when that fault ends."""
    if renewal not in (now.token_renewal, now.secret_renewal):
        return
    known = _notes.setdefault(_renewal_key(renewal), {}).setdefault(pod, {})
    if known.get(subject) != value and (subject in known or len(known) < _MAX_NOTES):
        known[subject] = value
        _write_notes()


def noted(renewal: Renewal, pod: str) -> Notes:
    """Return what this process has noted about a pod."""
    return _notes.get(_renewal_key(renewal), {}).get(pod, {})


def notes_of(path: Path, renewal: Renewal) -> dict[str, Notes]:
    """Read what the process with this fault file has noted in a renewal, by the pods' UIDs."""
    try:
        return dict(json.loads(_notes_file_for(path).read_bytes()).get(_renewal_key(renewal), {}))
    except FileNotFoundError:
        return {}


def _write_notes() -> None:
    if _notes_file is None:
        return
    with suppress(OSError):  # the run then lacks its evidence, which must not fail a request
        _publish(_notes_file, _notes)


def _publish(path: Path, document: dict[str, Any]) -> None:
    """Replace a file in one step, or remove it if the document is empty. It is not synced, since it is of no use
    after a reboot."""
    if document:
        draft = path.with_suffix(".draft")
        draft.write_text(json.dumps(document))
        draft.replace(path)
    else:
        path.unlink(missing_ok=True)


def _notes_file_for(path: Path) -> Path:
    return path.with_suffix(".notes")


def _renewal_key(renewal: Renewal) -> str:
    return f"{renewal.since_s:.6f}"


def wall_s() -> float:
    """Return the wall time with the injected skew, for callers that would keep a reference to `time.time`."""
    return _true_s() + now.clock_ahead_s


def _wall_ns() -> int:
    return _true_ns() + int(now.clock_ahead_s * 1e9)


async def cross() -> None:
    """Simulate the injected network faults for TCP data: wait while either direction is cut, and then for the
    delay, or until that fault ends.
    """
    while now.deaf or now.mute:  # noqa: ASYNC110 - an event would belong to one loop
        await asyncio.sleep(CUT_INTERVAL_S)
    left_s = now.delay_s
    await asyncio.sleep(min(left_s, _DELAY_STEP_S))
    while (left_s := left_s - _DELAY_STEP_S) > 0 and now.delay_s:  # noqa: ASYNC110
        await asyncio.sleep(min(left_s, _DELAY_STEP_S))
