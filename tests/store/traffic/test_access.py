"""Only the owner of a store reads its record and its live clients, and only the owner can pass as Balsa."""

from contextlib import AsyncExitStack
from types import SimpleNamespace

import pytest

from balsa_base.transport import socket_owners
from balsa_certs.ca import CertificateAuthority
from balsa_certs.tls import client_context
from balsa_store import own_client
from balsa_store.client import StoreClient, StoreError, record_reader
from balsa_store.client.live_clients import CLIENTS_PATH
from balsa_store.client.login import Login
from balsa_store.client.record_reader import Cursor
from balsa_store.client.request_record import REQUESTS_PATH
from tests.store.members import Cluster, running_cluster
from tests.store.traffic.clients import identify_as
from tests.support.ports import free_port

pytestmark = [pytest.mark.usefixtures("in_process"), pytest.mark.costly]


@pytest.fixture
async def store(tls, tmp_path):
    authority = CertificateAuthority.create("guests")
    authority.write(tmp_path / "guest-ca.crt", tmp_path / "guest-ca.key")
    authority.issue_client("root").write(tmp_path / "guest.crt", tmp_path / "guest.key")
    cluster = Cluster(tmp_path, tls, 1)
    member = cluster.members[0]
    plain_urls = [f"http://127.0.0.1:{port}" for port in (member.port, free_port())]
    member.flags = [
        "--record-requests",
        f"--nodes-dir={tmp_path}",
        f"--guest-ca-file={tmp_path}/guest-ca.crt",
        f"--listen-client-urls={member.url},{','.join(plain_urls)}",
        f"--advertise-client-urls={member.url}",
    ]
    guest_context = own_client.marked(client_context(tls.ca, tmp_path / "guest.crt", tmp_path / "guest.key"))

    def strangers(**options):
        plain = [StoreClient([url], None, **options) for url in plain_urls]
        return [StoreClient(cluster.urls, guest_context, **options), *plain]

    async with cluster.running(), cluster.client() as owner:
        yield SimpleNamespace(cluster=cluster, owner=owner, strangers=strangers)


async def answers(client):
    """Return the answer to each of the two questions: "ok", or the refusal."""
    outcomes = []
    for path in (REQUESTS_PATH, CLIENTS_PATH):
        try:
            await client.post(client.endpoints[0], path, {"after": {"writes": 0}}, 10)
            outcomes.append("ok")
        except StoreError as error:
            outcomes.append(error.message.removeprefix("etcdserver: "))
    return outcomes


async def enable_authentication(owner):
    await owner.auth.add_user("root", "pw")
    await owner.auth.grant_role("root", "root")
    await owner.auth.add_user("client", "pw")
    await owner.auth.enable()


@pytest.mark.parametrize("has_auth", [False, True], ids=["authentication off", "logged in as root"])
async def test_guests_and_clients_without_tls_are_refused(store, has_auth):
    if has_auth:
        await enable_authentication(store.owner)
    for stranger in store.strangers(login=Login("root", "pw") if has_auth else None):
        async with stranger:
            await stranger.put(b"a", b"")
            assert await answers(stranger) == ["permission denied"] * 2


async def test_the_certificate_needs_root_while_authentication_is_on(store):
    assert await answers(store.owner) == ["ok"] * 2
    await enable_authentication(store.owner)
    assert await answers(store.owner) == ["permission denied"] * 2
    async with store.cluster.client(login=Login("root", "pw")) as root:
        assert await answers(root) == ["ok"] * 2


async def test_a_pod_is_known_by_its_name_and_refused_even_with_the_owners_certificate(
    store, tls, monkeypatch
):
    await store.owner.range(b"a")
    async with StoreClient(store.cluster.urls, tls.client_context()) as pod:
        with monkeypatch.context() as patch:
            identify_as(patch, pod="shop/web-1")
            await pod.put(b"a", b"")
            assert await answers(pod) == ["permission denied"] * 2
    put = (await record_reader.read(store.owner, Cursor())).requests[-1]
    assert (put.method, str(put.client)) == ("Put", "pod shop/web-1")


@pytest.mark.parametrize(
    ("flags", "name"),
    [([], ("", 0)), (["--record-requests"], ("", 4711)), (["--nodes-dir={}"], ("shop/web-1", 0))],
)
async def test_a_member_looks_up_its_clients_only_for_a_record_or_for_pods(
    tls, tmp_path, monkeypatch, flags, name
):
    def find(self, peer):
        yield
        return socket_owners.Process("jobsvc", 4711, 4700)

    (notes := tmp_path / "nodes" / "node-1" / socket_owners.NOTES).mkdir(parents=True)
    (notes / "7").symlink_to("shop/web-1")
    monkeypatch.setattr(socket_owners.ProcessFinder, "find", find)
    flags = [flag.format(tmp_path / "nodes") for flag in flags]
    async with running_cluster(tmp_path, tls, flags=flags) as cluster, cluster.client() as owner:
        await owner.range(b"a")
        async with cluster.client() as other:
            with monkeypatch.context() as patch:
                patch.setattr(socket_owners, "peer_socket", lambda *_: socket_owners.PeerSocket(7, 0))
                await other.range(b"a")
            clients = [state.client for state in (await record_reader.live(owner)).connections]
    assert {(client.pod, client.pid) for client in clients} | {("", 0)} == {name, ("", 0)}


async def test_a_stranger_cannot_pass_as_balsa(store):
    async with AsyncExitStack() as stack:
        for stranger in store.strangers():
            await (await stack.enter_async_context(stranger)).put(b"a", b"")
        requests = (await record_reader.read(store.owner, Cursor())).requests
    assert [request.client.is_balsa for request in requests if request.method == "Put"] == [False] * 3


@pytest.mark.parametrize("query", [{}, {"after": {"writes": -1}}, {"after": {}, "until": -1}, {"after": []}])
async def test_a_bad_query_is_refused(store, query):
    with pytest.raises(StoreError, match=r"cannot be read|negative"):
        await store.owner.post(store.cluster.urls[0], REQUESTS_PATH, query, 10)
