"""Messages between members over mutual TLS: one connection for each pair.

The member with the smaller id dials, and dials again when the connection is gone. The other one does when it hears
nothing for a while: it may be the only one that takes both for members still, and learns so. The peer is identified
by its certificate, which `peer_rule` ties to a member, and the greeting that both sides send first must
name the same cluster. Whether they speak to each other then is for `greeting` to say; until it does, the receiver
does not hear of the connection. Anything else, and any frame that does not decode, closes it. Then each side greets
once more, with the latest version that it reads. Programs of version 2 ignore that.

`send` never blocks and never buffers without bound: behind `outbox_bytes` of unsent data the connection is dropped,
and replication begins again from what was acknowledged. What is lost with a connection is lost, as Raft expects.
"""

import asyncio
import socket
import ssl
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Any, Protocol
from urllib.parse import urlsplit

from balsa_base.program import faults, logs
from balsa_base.program.overload import stretched
from balsa_base.program.ticks import IDLE_S, until_tick
from balsa_base.transport import tls_layer
from balsa_base.transport.tls_layer import common_name
from balsa_store.data_version import LATEST_VERSION, PROTOCOL_VERSION, common, is_readable, raised
from balsa_store.raft.codec import LENGTH, FrameReader, Message, decode, encode
from balsa_store.raft.config import Binding
from balsa_store.raft.errors import ProtocolError
from balsa_store.raft.interface import Member
from balsa_store.raft.network.greeting import Greeter, Verdict
from balsa_store.raft.network.late import LateMessages
from balsa_store.raft.network.measured import PeerStats
from balsa_store.raft.network.peer_requests import REQUESTS, AnswerHash, PeerRequests
from balsa_store.raft.network.peer_rule import is_of_member
from balsa_store.raft.network.repeated import RepeatedWarnings
from balsa_store.raft.storage import origin

DIAL_TIMEOUT_S = 3.0
REDIAL_S = 0.1
UNHEARD_S = 1.0
"""After so long without a connection, the member that is to be dialled dials itself."""
HANDSHAKE_TIMEOUT_S = 60.0  # the dialling side gives up sooner, unless its machine is overloaded
GREETING_TIMEOUT_S = 5.0
DEAD_PEER_TIMEOUT_MS = 10_000
"""Data that a peer's kernel does not acknowledge for so long ends the connection (a machine that lost power)."""
PING_INTERVAL_S = 2 * IDLE_S
"""The time between two measurements of the round trip to each peer, which only a metric shows."""
WILDCARDS = ("0.0.0.0", "::")
MAX_STRANGERS = 64
"""Connections that have not greeted yet; more are closed at once."""

_log = logs.get("store.raft.transport")


class Receiver(Protocol):
    """The receiver of messages and connection events. It is called from the event loop."""

    greeter: Greeter

    def on_connected(self, peer: int) -> None: ...

    def on_disconnected(self, peer: int) -> None: ...

    def on_message(self, peer: int, message: Message) -> None: ...


class Transport(Protocol):
    """What the engine needs of a network; a simulation has one of its own."""

    faults: PartitionFaults

    async def start(self, receiver: Receiver) -> None: ...

    async def stop(self) -> None: ...

    def set_members(self, members: Mapping[int, Member]) -> None: ...

    def send(self, peer: int, message: Message) -> bool:
        """Send a message to a peer. Return False if it certainly was not sent."""


class PartitionFaults:
    """Peers that are cut off, by name: messages to or from them disappear, connections stay."""

    def __init__(self) -> None:
        self.dropped_to: set[str] = set()
        self.dropped_from: set[str] = set()

    def cut(self, names: Sequence[str]) -> None:
        """Drop all messages to and from the named peers."""
        self.dropped_to.update(names)
        self.dropped_from.update(names)

    def heal(self) -> None:
        self.dropped_to.clear()
        self.dropped_from.clear()


class _Link(asyncio.Protocol):
    """One connection; the peer is a stranger until it has greeted."""

    def __init__(self, owner: PeerTransport) -> None:
        self.owner = owner
        self.peer: Member | None = None
        self.hello: Message | None = None  # the peer's latest greeting
        self.is_of_other_cluster = False
        self.version = PROTOCOL_VERSION  # the latest protocol version that the peer reads
        self.verdict: Verdict | None = None  # this member's verdict on the peer's greeting
        self.peer_verdict: Verdict | None = None  # the peer's verdict on this member's greeting
        self.transport: asyncio.Transport | None = None
        self.closed = asyncio.get_running_loop().create_future()
        self.stats = PeerStats()  # replaced by the peer's statistics once the peer is known
        self.pinged: tuple[int, float] | None = None  # the ping that is not answered yet, and when it left
        self.hashing: asyncio.Task[None] | None = None  # answers a hash request sent instead of a greeting
        self._reader = FrameReader()
        self._late = LateMessages(self._deliver_late)
        self._greeting: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self.transport = transport
        _tune(transport.get_extra_info("socket"))
        self.owner._send_hello(self)
        self._greeting = asyncio.get_running_loop().call_later(stretched(GREETING_TIMEOUT_S), self.abort)

    def data_received(self, data: bytes) -> None:
        self.stats.received_bytes += len(data)
        try:
            for body in self._reader.feed(data):
                self._receive(decode(body))
        except ProtocolError as error:
            self.owner.refusals.warn("closing a peer's connection", peer=self._peer_name(), why=str(error))
            self.abort()

    def connection_lost(self, exc: Exception | None) -> None:
        self.greeted()
        if self.hashing is not None:
            self.hashing.cancel()
        self._late.waiting.clear()
        self._late = LateMessages(lambda _: None)  # the previous queue makes a reference cycle with this link
        self.owner._on_link_lost(self)
        if not self.closed.done():
            self.closed.set_result(None)

    def greets_for(self, peer: int) -> bool:
        """Return whether the link's hello came from this member."""
        return self.hello is not None and self.hello["member_id"] == peer

    def greeted(self) -> None:
        """Cancel the timeout of the handshake."""
        if self._greeting is not None:
            self._greeting.cancel()
            self._greeting = None

    def close(self) -> None:
        """Close the connection once the buffered data is sent."""
        if self.transport is not None:
            self.transport.close()

    def abort(self) -> None:
        if self.transport is not None:
            self.transport.abort()

    def common_name(self) -> str:
        return common_name(self.transport)

    def _receive(self, message: Message) -> None:
        if self.peer is None:
            self.owner._introduce(self, message)
        elif message["type"] == "hello":
            self.version = raised(self.version, message["version"])
        elif message["type"] == "verdict":
            pass  # a late verdict changes nothing on an established connection
        elif message["type"] == "ping":
            self.write({"type": "pong", "number": message["number"]})
        elif message["type"] == "pong":
            self._on_pong(message["number"])
        elif not (faults.now.network or self._late.waiting):
            self.owner._deliver(self.peer, message)
        elif not faults.now.is_deaf_to(self.peer.name):
            self._late.add(message, faults.now.delay_s)

    def _deliver_late(self, message: Message) -> None:
        assert self.peer is not None
        try:
            self.owner._deliver(self.peer, message)
        except ProtocolError:
            self.abort()

    def ping(self, number: int, now: float) -> None:
        """Send a ping to measure the round-trip time to the peer, unless the last ping is still unanswered."""
        if self.pinged is None:
            self.pinged = (number, now)
            self.write({"type": "ping", "number": number})

    def write(self, message: Message) -> None:
        if self.transport is not None:
            self.transport.write(encode(message))

    def _on_pong(self, number: int) -> None:
        if self.pinged is not None and self.pinged[0] == number:
            self.stats.round_trips.observe(asyncio.get_running_loop().time() - self.pinged[1])
            self.pinged = None

    def _peer_name(self) -> str:
        return self.peer.name if self.peer is not None else self.common_name()


class PeerTransport:
    def __init__(
        self,
        member_id: int,
        cluster_id: int,
        server_tls: ssl.SSLContext,
        client_tls: ssl.SSLContext,
        listen_urls: Sequence[str],
        listen_sockets: Sequence[socket.socket] = (),
        outbox_bytes: int = 64 * 1024 * 1024,
        answer_repair: Callable[[Message], Message | None] | None = None,
        answer_hash: AnswerHash | None = None,
        binding: Binding = Binding.NAME,
    ) -> None:
        self._binding = binding
        self._in_other_cluster = set[int]()  # the members at whose URLs another cluster has answered last
        self.faults = PartitionFaults()
        self.refusals = RepeatedWarnings(_log, time.monotonic)  # A refused peer dials again at once.
        self._member_id = member_id
        self._cluster_id = cluster_id
        self._server_tls = server_tls
        self._client_tls = client_tls
        self._listen_urls = listen_urls
        self._listen_sockets = listen_sockets
        self._outbox_bytes = outbox_bytes
        self._members: Mapping[int, Member] = {}
        self._links: dict[int, _Link] = {}
        self._strangers: set[_Link] = set()
        self._dialers: dict[int, asyncio.Task[None]] = {}
        self._servers: list[asyncio.Server] = []
        self._receiver: Receiver | None = None
        self._last_frame: tuple[Message, bytes] | None = None
        self._pings = 0
        self._requests = PeerRequests(member_id, cluster_id, answer_repair, answer_hash, binding)
        self._pinging: asyncio.TimerHandle | None = None
        self.stats: dict[int, PeerStats] = {}
        """The statistics of the members that are there, by id."""

    async def start(self, receiver: Receiver) -> None:
        self._receiver = receiver
        receiver.greeter.on_founded = self._greet_again
        loop = asyncio.get_running_loop()
        accept = tls_layer.accepting(lambda: _Link(self), self._server_tls, HANDSHAKE_TIMEOUT_S)
        for place in listen_places(self._listen_sockets, self._listen_urls):
            self._servers.append(await loop.create_server(accept, **place))
        self.set_members(self._members)
        self._ping_peers()

    def _ping_peers(self) -> None:
        loop = asyncio.get_running_loop()
        self._pinging = loop.call_later(until_tick(PING_INTERVAL_S, loop.time()), self._ping_peers)
        self._pings += 1
        for link in self._links.values():
            if link.peer is not None and link.peer.name not in self.faults.dropped_to:
                link.ping(self._pings, loop.time())

    async def stop(self) -> None:
        self._receiver = None
        if self._pinging is not None:
            self._pinging.cancel()
        for server in self._servers:
            server.close()
        tasks = list(self._dialers.values())
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        links = [*self._links.values(), *self._strangers]
        for link in links:
            if link.transport is not None:
                link.transport.close()
        if links:
            await asyncio.wait([link.closed for link in links], timeout=1.0)
        for link in links:
            link.abort()
        self._dialers.clear()

    def set_members(self, members: Mapping[int, Member]) -> None:
        """Connect to new members, and disconnect from removed ones."""
        before = self._members
        self._members = members
        others = (peer for peer in members if peer != self._member_id)
        self.stats = {peer: self.stats.get(peer) or PeerStats() for peer in others}
        if self._receiver is None:
            return
        for peer in [peer for peer in self._dialers if self._must_redial(peer, before)]:
            self._dialers.pop(peer).cancel()
        for peer, link in list(self._links.items()):
            if peer not in members or not _has_data(link, members[peer]):
                link.abort()
        for peer in members:
            if self._member_id != peer and peer not in self._dialers:
                self._dialers[peer] = asyncio.ensure_future(self._keep_connected(members[peer]))

    def send(self, peer: int, message: Message) -> bool:
        link = self._links.get(peer)
        if link is None or link.transport is None or link.peer is None:
            if peer in self.stats:
                self.stats[peer].failures += 1
            return False
        is_mute = faults.now.network and faults.now.is_mute_to(link.peer.name)
        if is_mute or link.peer.name in self.faults.dropped_to:
            return True
        if self._last_frame is not None and self._last_frame[0] is message:
            frame = self._last_frame[1]
        else:
            frame = encode(message)
            self._last_frame = (message, frame)
        if link.transport.get_write_buffer_size() + len(frame) > self._outbox_bytes + LENGTH.size:
            _log.warning("a peer does not read; dropping its connection", peer=link.peer.name)
            link.stats.failures += 1
            link.abort()
            return False
        link.transport.write(frame)
        link.stats.sent_bytes += len(frame)
        return True

    def common_version(self) -> int:
        """Return the latest version of the peer protocol that every member, learners included, can read. One that
        is not connected counts as reading `PROTOCOL_VERSION`.
        """
        links = (self._links.get(peer) for peer in self._members if peer != self._member_id)
        return common(link.version if link else PROTOCOL_VERSION for link in links)

    @property
    def is_outnumbered(self) -> bool:
        """Tell whether another cluster answers at the URLs of so many voters that the rest is no majority."""
        voters = {member.id for member in self._members.values() if not member.is_learner}
        return 2 * len(self._in_other_cluster & voters) >= len(voters) > 0

    def _must_redial(self, peer: int, before: Mapping[int, Member]) -> bool:
        known = before.get(peer)
        now = self._members.get(peer)
        return known is None or now is None or known.peer_urls != now.peer_urls

    async def _keep_connected(self, member: Member) -> None:
        turn = 0
        while True:
            if self._member_id > member.id:
                await self._unheard(member.id)
            url = member.peer_urls[turn % len(member.peer_urls)]
            turn += 1
            try:
                link = await self._dial(url)
            except (OSError, ValueError) as error:  # a member may be listed at a URL without a port
                _log.debug("cannot reach a peer", peer=member.name, url=url, why=str(error))
            else:
                try:
                    await asyncio.shield(link.closed)
                finally:
                    link.abort()
                if link.is_of_other_cluster:
                    self._in_other_cluster.add(member.id)
                else:
                    self._in_other_cluster.discard(member.id)
            await asyncio.sleep(REDIAL_S)

    async def _unheard(self, peer: int) -> None:
        """Wait until a peer that should dial this member has stayed away for `UNHEARD_S`.

        Return at once if this member was removed, because nobody dials it then.
        """
        while self._member_id in self._members:
            if (link := self._links.get(peer)) is not None:
                await asyncio.shield(link.closed)
            await asyncio.sleep(UNHEARD_S)
            if peer not in self._links and not any(link.greets_for(peer) for link in self._strangers):
                return

    async def _dial(self, url: str) -> _Link:
        async with asyncio.timeout(stretched(DIAL_TIMEOUT_S)):
            return await tls_layer.connect(_Link(self), *address(url), self._client_tls)

    def _send_hello(self, link: _Link) -> None:
        self._strangers.add(link)
        if len(self._strangers) > MAX_STRANGERS or self._receiver is None:
            link.abort()
            return
        link.write(self._receiver.greeter.hello())

    def _greet_again(self) -> None:
        """Resend the hello on connections that are still in the handshake, to announce that this member now takes
        part in the cluster.
        """
        if self._receiver is not None:
            for link in list(self._strangers):
                link.write(self._receiver.greeter.hello())
                self._settle(link)

    def _introduce(self, link: _Link, message: Message) -> None:
        """Handle a message from a peer that has not completed the handshake: a hello, a verdict on this member's
        hello, or one of the `peer_requests`. Raises ProtocolError.
        """
        if self._receiver is None:
            return
        if message["type"] in REQUESTS:
            self._requests.answer(link, message, self._members, self._receiver.greeter.applied)
        elif message["type"] == "hello":
            self._check_name(link, message)
            link.hello = message
            is_elsewhere = self._is_elsewhere(link, message)
            link.verdict = Verdict.LATER if is_elsewhere else self._receiver.greeter.verdict_on(message)
            link.write({"type": "verdict", "verdict": link.verdict})
            if link.verdict is Verdict.KNOWN:
                link.greeted()
                self._settle(link)
            else:
                self._log_refusal_and_close(link)
        elif message["type"] == "verdict" and link.hello is not None and message["verdict"] in set(Verdict):
            link.peer_verdict = Verdict(message["verdict"])
            if self._is_believed(link):
                self._receiver.greeter.told(link.hello["member_id"], link.peer_verdict, link.hello["data_id"])
            self._settle(link)
        else:
            raise ProtocolError(f"{message['type']} instead of a greeting")

    def _check_name(self, link: _Link, hello: Message) -> None:
        if not is_readable(hello["version"]):
            raise ProtocolError(
                f"version {hello['version']} of the protocol; this is version {LATEST_VERSION}"
            )
        if hello["cluster_id"] != self._cluster_id:
            assert self._receiver is not None
            link.is_of_other_cluster = True
            if self._is_believed(link):
                self._receiver.greeter.met_other_cluster(hello)
            why = f"a member of cluster {hello['cluster_id']:x}; this is {self._cluster_id:x}"
            is_waiting = not self._receiver.greeter.takes_part
            if is_waiting and origin.have_same_flags(hello["cluster_id"], self._cluster_id):
                why = (
                    f"a restored cluster begins only when every member is restored from the same file: {why}"
                )
            raise ProtocolError(why)
        name = link.common_name()
        member = self._members.get(hello["member_id"])
        if hello["member_id"] == self._member_id:
            raise ProtocolError(f"{self._member_id:x} is this member")
        if member is None:
            return  # the greeter decides whether it was removed, or is not known yet
        if self._binding is Binding.HOST:
            return  # see `_is_elsewhere`
        # A member that has never started may take any free name. One that has a name need not be alone with it,
        # because a joiner that replays the log also lists removed members for a while.
        has_wrong_name = member.name != name if member.started else self._is_anothers(name, member.id)
        if has_wrong_name:
            raise ProtocolError(f"the certificate says {name!r}, but member {member.id:x} is {member.name!r}")

    def _is_elsewhere(self, link: _Link, hello: Message) -> bool:
        """Tell whether a peer claims to be a member without a certificate for it, and log that. This member may
        have missed the peer's move to another host, so the answer is LATER, upon which a leader hands over."""
        member = self._members.get(hello["member_id"])
        if member is None:
            return False
        if self._binding is Binding.NAME:  # `_check_name` has decided.
            return False
        if is_of_member(self._binding, link.transport, member.name, member.peer_urls):
            return False
        why = f"it is valid for no host of member {member.id:x}, which is at {', '.join(member.peer_urls)}"
        self.refusals.warn("refusing a peer's certificate", why=why)
        return True

    def _is_believed(self, link: _Link) -> bool:
        """Tell whether a peer's word may end this member. A successor of the listed members has another name, but
        this member finds it at one of their hosts."""
        members = self._members.values()
        return self._binding is Binding.NAME or any(
            is_of_member(self._binding, link.transport, member.name, member.peer_urls) for member in members
        )

    def _log_refusal_and_close(self, link: _Link) -> None:
        assert link.hello is not None
        assert link.verdict is not None
        tell = _log.debug if link.verdict is Verdict.LATER else self.refusals.warn
        tell(
            "refusing a member",
            member=f"{link.hello['member_id']:x}",
            name=link.common_name(),
            why=_REFUSALS[link.verdict],
        )
        link.close()

    def _settle(self, link: _Link) -> None:
        """Register a peer connection as a member's, once both sides have accepted each other's hello and take part
        in the cluster. It replaces an earlier connection to that member.
        """
        receiver = self._receiver
        hello = link.hello
        if receiver is None or hello is None:
            return
        if link not in self._strangers:  # it is registered already, or closed
            return
        member = self._members.get(hello["member_id"])
        if member is None or not (link.verdict is link.peer_verdict is Verdict.KNOWN):
            return
        if not (hello["takes_part"] and receiver.greeter.takes_part):
            return
        link.stats = self.stats[member.id]
        # A member that was added and never started has no name yet.
        link.peer = replace(member, name=member.name or link.common_name())
        self._strangers.discard(link)
        old = self._links.pop(member.id, None)
        if old is not None:
            old.abort()
            self._notify_disconnected(member.id)
        self._links[member.id] = link
        link.write({**receiver.greeter.hello(), "version": LATEST_VERSION})
        # Scripts that restart etcd wait for this phrase, which tells them that it is still a member.
        _log.info("established TCP streaming connection with remote peer", peer=link.peer.name)
        receiver.on_connected(member.id)

    def _is_anothers(self, name: str, member_id: int) -> bool:
        return any(member.name == name and member.id != member_id for member in self._members.values())

    def _deliver(self, peer: Member, message: Message) -> None:
        if self._receiver is not None and peer.name not in self.faults.dropped_from:
            self._receiver.on_message(peer.id, message)

    def _on_link_lost(self, link: _Link) -> None:
        self._strangers.discard(link)
        if link.peer is not None and self._links.get(link.peer.id) is link:
            del self._links[link.peer.id]
            self._notify_disconnected(link.peer.id)

    def _notify_disconnected(self, peer: int) -> None:
        if self._receiver is not None:
            self._receiver.on_disconnected(peer)


_REFUSALS = {
    Verdict.LATER: "it is not known to be a member yet",
    Verdict.FORGOTTEN: "its data is gone: remove it from the cluster, and add it as a new member",
    Verdict.REMOVED: "it was removed from the cluster",
}


def _has_data(link: _Link, member: Member) -> bool:
    return link.hello is not None and member.data_id in (0, link.hello["data_id"])


def listen_places(sockets: Sequence[socket.socket], urls: Sequence[str]) -> list[dict[str, Any]]:
    """Return the arguments of `create_server` for each of these sockets or, if there are none, for each URL."""
    if sockets:
        return [{"sock": listener} for listener in sockets]
    # As in Go, either wildcard stands for both families, which `create_server` serves if it gets no host.
    addresses = list(map(address, urls))
    ports = [port for _, port in addresses]
    return [
        {"host": None if host in WILDCARDS and ports.count(port) == 1 else host, "port": port}
        for host, port in addresses
    ]


def address(url: str) -> tuple[str, int]:
    parts = urlsplit(url)
    if parts.hostname is None or parts.port is None:
        raise ValueError(f"{url!r} is not a URL with host and port")
    return parts.hostname, parts.port


def _tune(sock: socket.socket | None) -> None:
    if sock is not None and sock.family != socket.AF_UNIX:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if hasattr(socket, "TCP_USER_TIMEOUT"):  # elsewhere a dead peer takes TCP's own time to be noticed
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, DEAD_PEER_TIMEOUT_MS)
