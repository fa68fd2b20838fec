"""`balsa store`: runs one member from its start to its shutdown, and dispatches the subcommands about members.

Start: flags → TLS → engine (which loads what is on the disk) → client listener, once the member takes part. Stop:
no new connections, what is in flight is answered, the leader hands over, the log is closed. If the engine fails
the process ends with its reason; whoever supervises it starts it again. A member that the cluster does without
ends with a status of its own (`exit_statuses`), or comes back as a new one (`rejoin`).
"""

import argparse
import asyncio
import os
import signal
import socket
import ssl
import time
from collections.abc import Coroutine, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from balsa_base.program import logs, paths, process, watchdog
from balsa_base.program.process import FatalError, Lifecycle
from balsa_base.program.scratch import ScratchSpace
from balsa_certs.errors import CertsError
from balsa_certs.tls import Reloader, client_context, ignore_dates, server_context, trust_bundle
from balsa_store.api.call_metrics import Calls
from balsa_store.api.channel import named_writes
from balsa_store.api.grpc.listener import offer
from balsa_store.api.http.server import Server
from balsa_store.api.metrics import Metrics
from balsa_store.api.probes import Probes
from balsa_store.backup import etcd_directory, recovery
from balsa_store.member import (
    command_line,
    flags,
    housekeeping,
    launchers,
    metrics_listener,
    new_cluster,
    own_certificates,
    rejoin,
    rescue,
    settings,
    urls,
)
from balsa_store.member.exit_statuses import fatal
from balsa_store.member.frontends import Frontends
from balsa_store.member.join import ask_cluster, join_context
from balsa_store.member.settings import PeerTrust
from balsa_store.raft.config import Failover, RaftConfig
from balsa_store.raft.config import Limits as RaftLimits
from balsa_store.raft.engine import RaftNode
from balsa_store.raft.errors import (
    Corrupted,
    Differs,
    Diverged,
    Foreign,
    Forgotten,
    Incomplete,
    Removed,
    StorageError,
)
from balsa_store.raft.network.measured import MeasuredDisk, PeerStats
from balsa_store.raft.network.peer_rule import guard_handshakes
from balsa_store.raft.network.transport import PeerTransport
from balsa_store.raft.storage import directory, power_loss
from balsa_store.raft.storage.disk import OsDisk
from balsa_store.raft.storage.packed_entries import BlockFiles
from balsa_store.service import quota
from balsa_store.service.auth import TokenKeeper
from balsa_store.service.hash_check import HashCheck, is_only_in_memory
from balsa_store.service.limits import Limits
from balsa_store.service.service import VERSION, StoreService
from balsa_store.state.lease_keeper import LeaseKeeper
from balsa_store.state.machine import StoreMachine
from balsa_store.traffic.connection import Traffic
from balsa_store.traffic.faults import injector
from balsa_store.traffic.recorder import Recorder, is_logged

STOP_GRACE_S = 2.0
BACKLOG = 1024
HANDSHAKE_TIMEOUT_S = 10.0

log = logs.get("store")
parser = flags.parser


def main(argv: list[str]) -> int:
    if argv[:1] == ["serve"]:
        argv = argv[1:]
    # A cluster's members do not follow the shell that started it.
    is_supervised = watchdog.VARIABLE in os.environ
    environment = {} if is_supervised else dict(os.environ)
    reading = command_line.read(argv, environment)

    async def warn_and_serve(args: argparse.Namespace, lifecycle: Lifecycle) -> None:
        for why in dict.fromkeys(reading.without_effect.values()):
            labels = (label for label, reason in reading.without_effect.items() if reason == why)
            log.warning(settings.NO_EFFECT, settings=",".join(labels), why=why)
        args.is_supervised = is_supervised
        try:
            await serve(args, lifecycle)
        except FatalError as error:
            if not is_supervised:
                launchers.announce_end(error.__cause__)
            raise

    return process.run("store", parser(), reading.words, warn_and_serve, works_in_batches=True)


async def serve(args: argparse.Namespace, lifecycle: Lifecycle) -> None:
    settings.check(args)
    for message, fields in settings.warnings(args):
        log.warning(message, **fields)
    _refuse_data_of_etcd(args)
    settings.choose_durability(args)
    new_cluster.prepare(settings.data_dir(args), args.name, args.force_new_cluster)
    _refuse_other_directory(args)
    _refuse_taken_ports(args)
    args.peer_trust = settings.peer_trust(args)
    if args.peer_trust is not PeerTrust.FILES:
        own_certificates.make_for_peers(args, args.peer_trust)
    if settings.makes_client_certificate(args):
        own_certificates.make_for_clients(args)
    try:
        while not lifecycle.stopping.is_set():
            await _serve_or_rejoin(args, lifecycle)
    except (StorageError, OSError) as error:
        if isinstance(error, Diverged | Differs):
            recovery.keep_stopped(settings.data_dir(args))
        if not isinstance(error, Forgotten) and not recovery.advice_after(error, settings.data_dir(args)):
            raise FatalError(str(error)) from error
        raise fatal(error, settings.data_dir(args)) from error


def _refuse_data_of_etcd(args: argparse.Namespace) -> None:
    try:
        etcd_directory.check(settings.data_dir(args))
        if not args.data_dir:
            etcd_directory.check_default(args.name, settings.data_dir(args))
    except StorageError as error:
        raise FatalError(str(error)) from error
    except OSError as error:
        raise fatal(error, settings.data_dir(args)) from error


def _refuse_other_directory(args: argparse.Namespace) -> None:
    """Refuse a directory that is in use or is another member's, before the certificates in it are replaced."""
    data_dir = settings.data_dir(args)
    try:
        with suppress(OSError):  # The start reports a directory that cannot be read.
            if paths.exists(data_dir / "lock"):
                os.close(directory.lock_directory(data_dir))
            config = RaftConfig(
                args.name, data_dir, settings.initial_cluster(args), args.initial_cluster_token
            )
            directory.check_owner(config, OsDisk())
    except (StorageError, ValueError) as error:
        raise FatalError(str(error)) from error


def _refuse_taken_ports(args: argparse.Namespace) -> None:
    """Refuse a port that another process listens on, before the first start writes the directory."""
    clients = settings.client_urls(args) if args.listen_client_fd is None else []
    peers = urls.parse(args.listen_peer_urls, "--listen-peer-urls")
    addresses = [url.address for url in (*clients, *settings.http_urls(args), *peers)]
    for address in addresses:
        for sock in urls.bind_all(address, addresses) if address.port is not None else ():
            sock.close()


async def _serve_or_rejoin(args: argparse.Namespace, lifecycle: Lifecycle) -> None:
    """Run the member until it is stopped, or has made room for a new one. Raises as `_serve` does."""
    recovery.check_not_kept_stopped(settings.data_dir(args))
    try:
        if args.rejoin and settings.joins(args):
            await _ends_before_stop(lifecycle, rejoin.take_place(args, _peer_contexts(args)[1]))
        if not lifecycle.stopping.is_set():
            await _serve(args, lifecycle)
    except (Corrupted, Differs, Foreign, Incomplete) as damage:
        if isinstance(damage, Differs) and not await is_only_in_memory(damage, settings.data_dir(args)):
            raise
        await _ends_before_stop(lifecycle, rejoin.replace_damaged(args, _peer_contexts(args)[1], damage))
    except Forgotten as error:
        if not args.rejoin:
            raise
        rejoin.make_room(args, error)
        args.initial_cluster_state = "existing"
    except Removed as error:
        if not await rejoin.make_room_if_added_again(args, _peer_contexts(args)[1]):
            raise fatal(error, settings.data_dir(args)) from error


async def _ends_before_stop(lifecycle: Lifecycle, work: Coroutine[Any, Any, None]) -> bool:
    """Run `work` until it ends or the process is told to stop, and return whether it ended first."""
    task = asyncio.create_task(work)
    await lifecycle.until_stopped(task)
    if task.cancel():
        await asyncio.wait([task])
    return not task.cancelled()


async def _serve(args: argparse.Namespace, lifecycle: Lifecycle) -> None:
    """Run the member until it is stopped. Raises StorageError, OSError, FatalError."""
    client_tls, reloaders = _contexts(args)
    guest_authorities = _trust_guests(args, client_tls)
    loop = asyncio.get_running_loop()
    leases = LeaseKeeper(loop.time, time.time)
    tokens = TokenKeeper(loop.time, args.auth_token_ttl)
    scratch = ScratchSpace(settings.data_dir(args), housekeeping.exit_on_damage)
    machine = StoreMachine(leases, tokens, scratch, time.perf_counter)
    disk = MeasuredDisk()
    config = await _raft_config(args, reloaders)
    engine = RaftNode(
        config,
        machine,
        disk=disk,
        version=lambda: machine.version,
        block_files=BlockFiles(scratch, lambda: machine.store.plain_bytes),
        answer_hash=lambda revision, is_suspected: hashes.answer(revision, is_suspected),
    )
    service = StoreService(engine, machine, leases, _limits(args))
    hashes: HashCheck = HashCheck(service, engine.ask_hash)
    engine.on_leadership(lambda leading: leases.on_leadership(machine.leases, leading))
    machine.on_auth_command = engine.save_commit_index  # a crash must not bring revoked access back
    sockets = _listen(args)
    if not await _ends_before_stop(lifecycle, _start(engine, [sock for sock, *_ in sockets])):
        return  # stopped during the start, in which a repair may wait long for other members
    # This is a plain signal handler, since the event loop would run its own only after the timers.
    signal.signal(signal.SIGCONT, lambda *_: engine.note_suspension())
    calls = Calls(timed=args.metrics == "extensive")
    metrics = Metrics(service, calls, disk, lambda: _peers(engine))
    probes = Probes(service, metrics)
    traffic = Traffic(args.name, _recorder(args))
    leases.on_expired = traffic.lease_expired
    frontends = Frontends(args, service, tokens, probes, calls, traffic, guest_authorities)
    metrics.server, *metrics.other_servers = frontends.servers
    listeners: list[asyncio.Server] = []
    tasks = [asyncio.create_task(_until_failed(engine, args))]
    tasks.append(asyncio.create_task(_forever(launchers.announce_other_cluster(args, engine))))
    try:
        if args.listen_metrics_urls:
            tasks.append(asyncio.create_task(metrics_listener.serve(args, probes)))
        await lifecycle.until_stopped(*tasks, asyncio.create_task(engine.begun()))
        tokens.replaced()  # the log does not show which of the replayed tokens have expired
        for sock, schemes, is_http_only in sockets if not lifecycle.stopping.is_set() else ():
            accept = frontends.accepting(schemes, client_tls, HANDSHAKE_TIMEOUT_S, is_http_only)
            listeners.append(await loop.create_server(accept, sock=sock, backlog=BACKLOG))
        if listeners:
            log.info("serving clients", name=args.name, urls=args.listen_client_urls, version=VERSION)
        work = _background(args, service, frontends.servers, leases, reloaders, loop.time)
        if listeners:
            work.append(_forever(launchers.announce_ready(args, engine)))
        work.append(_forever(hashes.compare_periodically(args.corrupt_check_time)))
        work.append(hashes.examine_suspicions(rejoin.is_possible(args)))
        tasks += [asyncio.create_task(chore) for chore in (*work, housekeeping.tend_scratch(scratch))]
        with power_loss.obeyed(disk), injector.obeyed(service, traffic):
            await lifecycle.until_stopped(*tasks)
    finally:
        for listener in listeners:
            listener.close()
        for sock, *_ in sockets:
            sock.close()
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        # Hand over leadership first, so that requests in flight end well, and the others have a leader at once.
        await asyncio.gather(engine.stop(), *(server.stop(STOP_GRACE_S) for server in frontends.servers))
        if traffic.recorder is not None:
            traffic.recorder.close()
        rescue.save_if_homeless(settings.data_dir(args), service)


def _recorder(args: argparse.Namespace) -> Recorder | None:
    if args.record_requests:
        return Recorder(args.name, settings.data_dir(args) / "member" / "requests")
    return Recorder(args.name, None) if is_logged() else None


async def _start(engine: RaftNode, sockets: list[socket.socket]) -> None:
    """Start the Raft engine, and close the sockets if that fails or is cancelled. Raises StorageError, OSError."""
    try:
        await engine.start()
    except StorageError, OSError, asyncio.CancelledError:
        for sock in sockets:
            sock.close()
        raise


def _background(
    args: argparse.Namespace,
    service: StoreService,
    servers: list[Server],
    leases: LeaseKeeper,
    reloaders: list[Reloader],
    now: Any,
) -> list[Coroutine[Any, Any, None]]:
    return [
        leases.run(service.engine, lambda: service.machine.leases),
        quota.watch_size(service),
        named_writes.expire_sessions(service),
        housekeeping.release_memory(service),
        _forever(housekeeping.switch_to_columns(service)),
        housekeeping.shrink_log(service),
        housekeeping.tend_collector(service),
        *map(housekeeping.sweep_connections, servers),
        housekeeping.notify_progress(service, args.watch_progress_notify_interval),
        _forever(housekeeping.auto_compact(service.as_member(), settings.retention(args), now)),
        *([_forever(rejoin.promote_itself(service.engine))] if args.rejoin and not args.stay_learner else []),
        *(reloader.run() for reloader in reloaders),
    ]


def _peers(engine: RaftNode) -> Mapping[int, PeerStats]:
    return engine.transport.stats if isinstance(engine.transport, PeerTransport) else {}


async def _forever(work: Coroutine[Any, Any, None]) -> None:
    """Run the work and then wait for ever, because a background task that returns would end the process."""
    await work
    await asyncio.Event().wait()


async def _until_failed(engine: RaftNode, args: argparse.Namespace) -> None:
    """Wait until the Raft engine fails, then raise Diverged, Forgotten, Removed, or a FatalError with advice."""
    failure = await engine.wait_stopped()
    if isinstance(failure, Diverged | Forgotten | Removed):
        raise failure
    raise fatal(failure, settings.data_dir(args)) from failure


def _contexts(args: argparse.Namespace) -> tuple[ssl.SSLContext | None, list[Reloader]]:
    """Return the TLS context for clients with its reloader, or None and no reloader if no listener uses TLS."""
    if not settings.has_tls_clients(args):
        return None, []
    try:
        context = server_context(args.cert_file, args.key_file, args.trusted_ca_file or None)
    except CertsError as error:
        raise FatalError(str(error)) from error
    offer(context)
    return context, [Reloader(context, args.cert_file, args.key_file)]


def _trust_guests(args: argparse.Namespace, client_tls: ssl.SSLContext | None) -> set[bytes]:
    """Make the client listeners accept the certificates of guests, and return their CAs as DER. The peer listener
    has another context, and does not accept them. Raises FatalError."""
    if not args.guest_ca_file:
        return set()
    if client_tls is None:
        raise FatalError("--guest-ca-file needs an https:// URL in --listen-client-urls")
    try:
        return set(
            map(ssl.PEM_cert_to_DER_cert, trust_bundle(client_tls, Path(args.guest_ca_file).read_bytes()))
        )
    except (OSError, CertsError) as error:
        raise FatalError(f"cannot read the CA {args.guest_ca_file}: {error}") from error


def _peer_contexts(args: argparse.Namespace) -> tuple[ssl.SSLContext, ssl.SSLContext]:
    """Return the TLS contexts for accepting peers and for dialling them. Raises FatalError."""
    cert = args.peer_cert_file
    key = args.peer_key_file
    ca = args.peer_trusted_ca_file
    try:
        server = server_context(cert, key, ca)
        client = client_context(ca, cert, key, min_tls13=True)
    except CertsError as error:
        raise FatalError(str(error)) from error
    client.check_hostname = args.peer_trust is not PeerTrust.ANYBODY
    for context in (server, client):
        guard_handshakes(context, settings.allowed_names(args))
        # The user has asked for no certificate, so no clock matters.
        if args.peer_trust is not PeerTrust.FILES:
            ignore_dates(context)
    return server, client


async def _raft_config(args: argparse.Namespace, reloaders: list[Reloader]) -> RaftConfig:
    cert = args.peer_cert_file
    key = args.peer_key_file
    try:
        server, client = _peer_contexts(args)
        reloaders += [Reloader(context, cert, key) for context in (server, client)]
        members = settings.initial_cluster(args)
        join = None
        if settings.joins(args) and args.join_endpoints:
            join = await ask_cluster(
                urls.split(args.join_endpoints), join_context(args, client), members[args.name]
            )
        return RaftConfig(
            name=args.name,
            data_dir=settings.data_dir(args),
            initial_members=members,
            cluster_token=args.initial_cluster_token,
            join=join,
            existing=settings.joins(args),
            listen_urls=urls.split(args.listen_peer_urls),
            listen_sockets=_peer_sockets(args),
            advertise_client_urls=urls.split(args.advertise_client_urls or args.listen_client_urls),
            server_tls=server,
            client_tls=client,
            peer_binding=settings.peer_binding(args),
            refuses_peers_while_alone=args.peer_trust is PeerTrust.ANYBODY and settings.is_alone(args),
            heartbeat_interval_s=args.heartbeat_interval / 1000,
            election_timeout_s=args.election_timeout / 1000,
            failover=Failover(args.failover),
            snapshot_count=args.snapshot_count,
            limits=RaftLimits(request_bytes=RaftLimits().request_bytes + settings.extra_request_bytes(args)),
        )
    except ValueError as error:
        raise FatalError(str(error)) from error


def _limits(args: argparse.Namespace) -> Limits:
    election_timeout_s = args.election_timeout / 1000
    return Limits(
        request_bytes=settings.request_bytes(args),
        txn_ops=args.max_txn_ops,
        quota_bytes=args.quota_backend_bytes or Limits().quota_bytes,
        request_timeout_s=5.0 + 2 * election_timeout_s,
        min_lease_ttl_s=max(1, -(-3 * args.election_timeout // 2000)),
    )


def _listen(args: argparse.Namespace) -> list[tuple[socket.socket, set[str], bool]]:
    """Bind the client sockets, and return each with its schemes, and with whether it serves only HTTP."""
    listeners = []
    regular = settings.client_urls(args)
    if args.listen_client_fd is not None:  # A restart needs the original descriptor.
        listeners.append((socket.socket(fileno=os.dup(args.listen_client_fd)), {"https"}, False))
        regular = []
    addresses = [url.address for url in (*regular, *settings.http_urls(args))]
    for given, is_http_only in ((regular, False), (settings.http_urls(args), True)):
        for address, schemes in urls.schemes_by_address(given).items():
            listeners += [(sock, schemes, is_http_only) for sock in urls.bind_all(address, addresses)]
    return listeners


def _peer_sockets(args: argparse.Namespace) -> list[socket.socket]:
    """Bind the peer sockets if one of them is a Unix socket. Otherwise the engine binds them."""
    addresses = [url.address for url in urls.parse(args.listen_peer_urls, "--listen-peer-urls")]
    if all(address.port is not None for address in addresses):
        return []
    return [sock for address in addresses for sock in urls.bind_all(address, addresses)]
