"""Starts a store after a mishap as `balsa up` does, tells the outcome, and follows the remedy that is printed.

runs      with all data, and as the same members
replaced  with all data, which a new member got from its peers
stops     it has changed no file, and names the one that was hit; after the remedy, all that was intact is there
"""

import asyncio
import io
import re
import shutil
from collections.abc import Coroutine, Iterator
from contextlib import suppress
from dataclasses import dataclass, field, replace
from itertools import takewhile
from pathlib import Path
from typing import Any

from balsa_launcher.cluster_spec import ClusterSpec
from balsa_launcher.home import Home
from balsa_launcher.lifecycle.members import store_reset
from balsa_launcher.lifecycle.progress import Progress
from balsa_launcher.state import spec_file
from balsa_launcher.supervisor import store_members
from balsa_store.backup import snapshot_file
from balsa_store.cli import snapshot_command
from balsa_store.raft.interface import RaftError
from balsa_store.raft.storage import record
from tests.store.members import Cluster, Member
from tests.store.tls_files import TlsFiles
from tests.support import mishaps
from tests.support.mishaps import Mishap
from tests.support.ports import free_port
from tests.support.virtual_time import VirtualLoop
from tests.support.waiting import eventually

RUNS = "runs"
REPLACED = "replaced"
STOPS = "stops"
KEYS = [b"key-%02d" % number for number in range(16)]
_SNAPSHOT_HEADER_BYTES = 20
_PIECE_HEADER_BYTES = 8
_MOST_REMEDIES = 3


def in_virtual_time(work: Coroutine[Any, Any, Any]) -> Any:
    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        return runner.run(work)


@dataclass
class Store:
    """A stopped store in a state directory. A grown one has a snapshot, and has dropped the log before it."""

    home: Home
    tls: TlsFiles
    size: int
    is_grown: bool
    token: str = "own"
    ports: tuple[int, ...] = field(default_factory=lambda: (free_port(), free_port(), free_port()))

    def cluster(self) -> Cluster:
        made = Cluster(self.home.stores, self.tls, self.size, prefix="store-")
        for number, member in enumerate(made.members):
            member.data_dir = self.directory(number)
            member.url = f"https://127.0.0.1:{self.ports[number]}"
            member.argv += [f"--listen-client-urls={member.url}"]
            member.flags = [
                "--rejoin",
                f"--data-dir={member.data_dir}",
                f"--initial-cluster-token={self.token}",
            ]
            member.flags += ["--snapshot-count=12"] if self.is_grown else []
        return made

    def directory(self, number: int) -> Path:
        return self.home.stores / f"store-{number + 1}"

    def value(self, key: bytes) -> bytes:
        return b"<%s of %s>" % (key, self.token.encode()) + b"." * 100

    def copy(self, root: Path) -> Store:
        shutil.rmtree(root, ignore_errors=True)
        shutil.copytree(self.home.root, root)
        return replace(self, home=Home(root))

    async def write(self, keys: list[bytes]) -> None:
        async with self.cluster().running() as cluster, cluster.client() as client:
            for key in keys:
                await client.put(key, self.value(key))
            await asyncio.sleep(0.5)
            self.ids = [member.id for member in cluster.members]
        self.home.good_spec.touch()


class Trial:
    """The mishaps of one store."""

    def __init__(self, root: Path, tls: TlsFiles, size: int, is_grown: bool) -> None:
        self._root = root
        self.store = Store(Home(root / "store"), tls, size, is_grown)
        in_virtual_time(self.store.write(KEYS[:10]))
        self.older = self.store.copy(root / "older")
        self._other = self.store
        in_virtual_time(self.store.write(KEYS[10:]))
        if size == 1:
            self._other = Store(Home(root / "other"), tls, size, is_grown, "other")
            in_virtual_time(self._other.write(KEYS))

    def mishaps(self, number: int = 0) -> dict[str, Mishap]:
        """Return a member's mishaps, under names that have `first` or `last` in place of a file's number."""
        directory = self.store.directory(number)
        copies = {
            "older": self.older.directory(number),
            "another's": self._other.directory(self.store.size - 1),
        }
        found = mishaps.every(directory, copies, _header_offsets)
        return {
            f"{_general(directory, mishap.file)}: {_named(directory, mishap)}": mishap for mishap in found
        }

    def outcome(self, hits: list[Mishap]) -> str:
        """Let each mishap happen to one member, and return the outcome. Raises AssertionError if there is none."""
        store = self.store.copy(self._root / "trial")
        paths = [store.directory(number) / hit.file for number, hit in enumerate(hits)]
        for path, mishap in zip(paths, hits, strict=True):
            if mishap.name != "unreadable":
                mishap.happen(path)
        before = [mishaps.contents(store.directory(number)) for number in range(len(hits))]
        intact = KEYS if store.size > 1 else _intact(store, self.store, self.older)
        for path in paths if hits[0].name == "unreadable" else ():
            path.chmod(0)
        try:
            start = in_virtual_time(_start(store, len(hits)))
        finally:
            for path in paths:
                mishaps.make_readable(path)
        if not start.words:
            assert start.keys == KEYS, f"it runs with {len(start.keys)} of {len(KEYS)} keys"
            return RUNS if start.ids == self.store.ids else REPLACED
        for number, words in start.words.items():
            assert _names(words, paths[min(number, len(hits) - 1)], store), f"the file is not named: {words}"
            assert "--delete" not in words, words
            if number < len(hits):
                assert mishaps.contents(store.directory(number)) == before[number], f"touched: {words}"
        self._recover(store, start, len(hits), intact)
        return STOPS

    def _recover(self, store: Store, start: _Start, hit: int, intact: list[bytes]) -> None:
        for _ in range(_MOST_REMEDIES):
            if not all([_follow(store, words) for words in dict.fromkeys(_remedies(start))]):  # noqa: C419
                assert not intact, f"the remedy does not work: {start.words}"
                return
            if not (start := in_virtual_time(_start(store, hit))).words:
                assert start.keys[: len(intact)] == intact, f"{len(start.keys)} of {len(intact)} intact keys"
                return
        raise AssertionError(f"the remedies do not end: {start.words}")


@dataclass
class _Start:
    words: dict[int, str]  # of the members that have stopped
    keys: list[bytes]
    ids: list[int]


async def _start(store: Store, hit: int) -> _Start:
    cluster = store.cluster()
    spec = ClusterSpec(counts={"stores": store.size})
    with mishaps.obeying_modes():
        if loss := store_members.loss(store.home, spec):
            return _Start({0: loss}, [], [])
        try:
            for member in cluster.members:
                await member.start()
            await eventually(lambda: _has_settled(cluster, hit), "an outcome", 30)
            ended = {at: (await it.ended())[1] for at, it in enumerate(cluster.members) if not it.is_running}
            if ended:
                return _Start(ended, [], [])
            keys = [_keys(store, member) for member in cluster.members]
            return _Start({}, min(keys, key=len), [member.id for member in cluster.members])
        finally:
            for member in cluster.members:
                await member.kill()


async def _has_settled(cluster: Cluster, hit: int) -> bool:
    """Tell whether each member has ended or serves. Where the two that were hit have ended, the third cannot."""
    await asyncio.sleep(0.3)
    if not any(member.is_running for member in cluster.members[:hit]):
        return True
    return all([not member.is_running or await _serves(member) for member in cluster.members])


async def _serves(member: Member) -> bool:
    with suppress(RaftError, AttributeError):  # an engine that has not started lacks its parts
        await member.engine.read_index(0.5)
        return member.engine.status().role != "learner"
    return False


def _keys(store: Store, member: Member) -> list[bytes]:
    index = member.engine._machine.store.index
    return [key for key in KEYS if (found := index.current(key)) and found.value == store.value(key)]


def _names(words: str, path: Path, store: Store) -> bool:
    """Tell whether a message names a file. For a numbered one, which may be gone, its folder will do."""
    if words.startswith("the data of") or "only good copy" in words:
        return str(store.home.stores) in words
    return str(path) in words or (path.suffix in (".wal", ".snap") and str(path.parent) in words)


def _remedies(start: _Start) -> Iterator[str]:
    """Yield what the members' last words tell the user to do, apart from putting a file back."""
    for words in start.words.values():
        found = re.search(
            r"delete \S+ and start|[Mm]ove \S+ out of|can read and write|snapshot save|--cluster-reset|new cluster",
            words,
        )
        assert found, f"no remedy: {words}"
        yield found[0]


def _follow(store: Store, remedy: str) -> bool:
    if remedy == "snapshot save":
        return _save_and_restore(store)
    if remedy == "--cluster-reset":
        _reset(store)
    if remedy.lower().startswith(("delete", "move")):
        mishaps.remove(Path(remedy.split()[1]))
    return remedy != "new cluster"


def _reset(store: Store) -> None:
    peers = re.findall(r"([\w-]+)=[^,]+:(\d+)", store.cluster().initial_cluster)
    ports = {f"{name}/peer": int(port) for name, port in peers}
    spec = ClusterSpec(
        counts=dict.fromkeys(spec_file.COUNTS, 0) | {"stores": store.size}, ports=ports, token=store.token
    )
    store_reset.reset(store.home, spec, Progress(io.StringIO(), 0))


def _save_and_restore(store: Store) -> bool:
    """Do as the guide says under "Recover manually", and return whether there was anything to save."""
    cluster = store.cluster()
    saved = []
    for member in cluster.members:
        file = str(store.home.root / f"{member.name}.db")
        if snapshot_command.main(["save", file, f"--data-dir={member.data_dir}", "--up-to-damage"]) == 0:
            saved.append((snapshot_file.load(Path(file)).store.revision, file))
    for member in cluster.members if saved else ():
        mishaps.remove(member.data_dir)
        flags = [f"--name={member.name}", f"--initial-cluster={cluster.initial_cluster}", *member.flags[1:3]]
        assert snapshot_command.main(["restore", max(saved)[1], *flags]) == 0
    return bool(saved)


def _intact(store: Store, *originals: Store) -> list[bytes]:
    """List the only member's keys up to the first that is in no intact record and no intact body of a snapshot."""
    directory = store.directory(0)
    found = b""
    for path in directory.glob("member/wal/*"):
        items = record.intact_records(path.read_bytes())
        found += b"".join(item.record.payload for item in items if isinstance(item, record.Found))
    snapshots = [
        path.read_bytes() for original in originals for path in original.directory(0).glob("member/snap/*")
    ]
    for path in directory.glob("member/snap/*"):
        if any(path.read_bytes().endswith(snapshot[_body_offset(snapshot) :]) for snapshot in snapshots):
            found += path.read_bytes()
    return list(takewhile(lambda key: store.value(key) in found, KEYS))


def _body_offset(snapshot: bytes) -> int:
    return _SNAPSHOT_HEADER_BYTES + int.from_bytes(snapshot[12:16], "little")


def _header_offsets(path: Path) -> dict[int, str]:
    """Name each byte of a file's headers. Those of a segment are its own, its first record's and its last one's.
    A small file has a checksum, and one byte stands for what that covers."""
    data = path.read_bytes()
    headers = {"header": (0, 5)}
    if path.suffix == ".snap":
        headers = {
            "header": (0, _SNAPSHOT_HEADER_BYTES + 1),
            "piece": (_body_offset(data), _PIECE_HEADER_BYTES),
        }
    elif path.suffix == ".wal":
        sizes = [record.FRAME_BYTES + len(found.record.payload) for found in record.intact_records(data)]
        headers = {
            "header": (0, record.HEADER_BYTES),
            "first record": (record.HEADER_BYTES, record.FRAME_BYTES),
            "last record": (record.HEADER_BYTES + sum(sizes[:-1]), record.FRAME_BYTES),
        }
    return {start + at: f"{name} byte {at}" for name, (start, size) in headers.items() for at in range(size)}


def _named(directory: Path, mishap: Mishap) -> str:
    if not mishap.name.endswith("flipped"):
        return mishap.name
    return _header_offsets(directory / mishap.file)[int(mishap.name.split()[1])]


def _general(directory: Path, file: str) -> str:
    path = directory / file
    if path.suffix not in (".wal", ".snap"):
        return file
    names = sorted(path.parent.iterdir())
    place = "last" if path == names[-1] else "first" if path == names[0] else "middle"
    return f"{Path(file).parent}/{place}"
