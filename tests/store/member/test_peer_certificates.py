"""Which certificates of the trusted CA a member accepts on its peer port."""

import asyncio
import datetime
import ssl
from contextlib import suppress
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from balsa_base.program.process import FatalError
from balsa_certs import ca as certs
from balsa_certs.ca import CLIENT, SERVER, CertificateAuthority
from balsa_certs.errors import Untrusted
from balsa_certs.tls import client_context
from balsa_store.cli import certs_command
from balsa_store.data_version import PROTOCOL_VERSION
from balsa_store.member import command_line, flags, main, settings
from balsa_store.raft.codec import FrameReader, decode, encode
from balsa_store.raft.config import Binding
from balsa_store.raft.network import peer_rule
from balsa_store.raft.network.discovery import who_is_there
from balsa_store.raft.network.greeting import Verdict
from tests.certs import hierarchy
from tests.store.members import Cluster, ready
from tests.support.waiting import eventually

in_process = pytest.mark.usefixtures("in_process")
HOSTS = {"m1": "127.0.0.1", "m2": "127.0.0.2", "m3": "127.0.0.3"}
URLS = {name: f"https://{host}:238{name[1]}" for name, host in HOSTS.items()}


class Site:
    """The certificates of `balsa store certs`, further ones of the same CA, and members on three hosts."""

    def __init__(self, directory: Path, tls) -> None:
        self.pki = directory / "pki"
        certs_command.main([f"--dir={self.pki}", *map("=".join, HOSTS.items())])
        self.authority = CertificateAuthority.load(self.pki / "ca.crt", self.pki / "ca.key")
        self.cluster = Cluster(directory, tls, 3)
        self.members = self.cluster.members
        for member in self.members:
            self.use(member, member.name)

    def use(self, member, certificate: str, *more: str) -> None:
        member.flags = [
            f"--initial-cluster={','.join(map('='.join, URLS.items()))}",
            f"--listen-peer-urls={URLS[member.name]}",
            f"--peer-cert-file={self.pki / certificate}/tls.crt",
            f"--peer-key-file={self.pki / certificate}/tls.key",
            f"--peer-trusted-ca-file={self.pki}/ca.crt",
            *more,
        ]

    def issue(self, name: str, hosts, usages=(SERVER, CLIENT)) -> str:
        directory = self.pki / f"issued-{len(list(self.pki.iterdir()))}"
        directory.mkdir()
        self.authority._issue(name, (), hosts, usages).write(directory / "tls.crt", directory / "tls.key")
        return directory.name

    def context(self, certificate: str) -> ssl.SSLContext:
        files = self.pki / certificate
        return client_context(self.pki / "ca.crt", files / "tls.crt", files / "tls.key")

    async def answers(self, certificate: str, *messages) -> list[str]:
        """Send messages to m1's peer port, and return the types of all that it sends, except for a refusal."""
        data = b""
        with suppress(OSError):
            reader, writer = await asyncio.open_connection("127.0.0.1", 2381, ssl=self.context(certificate))
            writer.write(b"".join(map(encode, messages)))
            with suppress(OSError):
                async with asyncio.timeout(0.5):
                    while more := await reader.read(65536):
                        data += more
            writer.transport.abort()
        received = map(decode, FrameReader().feed(data))
        return [message["type"] for message in received if message.get("verdict") != Verdict.LATER]

    def requests(self) -> dict[str, dict]:
        """Return a request of each kind, by the type of its answer. The greeting is that of m2."""
        second = self.members[1].engine
        cluster = {"cluster_id": second.status().cluster_id}
        return {
            "verdict": second._replica.greeter.hello(),
            "members_reply": {"type": "members_request", "version": PROTOCOL_VERSION},
            "repair_reply": {"type": "repair_request", **cluster, "last": 9, "snapshot": 0, "offset": 0},
            "download_reply": {"type": "download_request", **cluster, "snapshot": 0, "offset": 0},
            "hash_reply": {"type": "hash_request", **cluster, "revision": 1, "is_suspected": False},
        }

    async def granted(self, certificate: str) -> set[str]:
        requests = self.requests().items()
        return {kind for kind, request in requests if kind in await self.answers(certificate, request)}


@pytest.fixture
def site(tmp_path, tls):
    return Site(tmp_path, tls)


@pytest.fixture
def supervised(monkeypatch):
    monkeypatch.setitem(flags.parser()._defaults, "is_supervised", True)


def client_certificates(site: Site) -> list[str]:
    return [
        "client",
        site.issue("m2", [], [CLIENT]),
        site.issue("m2", list(HOSTS.values()), [CLIENT]),
        site.issue("m2", [], []),
        site.issue("m2", [""], [SERVER, CLIENT]),
    ]


@in_process
@pytest.mark.parametrize("is_supervised", [False, True])
async def test_a_client_is_told_nothing_whatever_its_names(site, request, is_supervised, caplog):
    if is_supervised:
        request.getfixturevalue("supervised")
    async with site.cluster.running():
        for certificate in client_certificates(site):
            for message in site.requests().values():
                assert await site.answers(certificate, message) == [], (certificate, message)
        assert await site.granted("m2") == set(site.requests())
    assert any(
        "'root' is a client's certificate" in str(getattr(line, "pairs", "")) for line in caplog.records
    )


@in_process
@pytest.mark.parametrize("is_supervised", [False, True])
async def test_a_client_cannot_take_the_place_of_an_added_member(site, tmp_path, tls, request, is_supervised):
    if is_supervised:
        request.getfixturevalue("supervised")
    async with site.cluster.running() as cluster, cluster.client() as client:
        third = site.members[2]
        await client.member_remove(third.id)
        await third.ended()
        await ready(client)
        await client.member_add([URLS["m3"]], is_learner=True)
        joining = ("--initial-cluster-state=existing", f"--data-dir={tmp_path}/new")
        site.use(third, "client", *joining)
        await third.start()
        assert "cannot join the cluster" in (await third.ended())[1]
        assert "" in [member.name for member in await client.members()]
        site.use(third, "m3", *joining)
        await third.start()

        async def has_started():
            return all(member.name for member in await client.members())

        await eventually(has_started, "the new member")


@in_process
async def test_a_client_gets_nothing_from_a_member_under_repair(site):
    async with site.cluster.running() as cluster:
        repair = site.requests()["repair_reply"]
        async with cluster.client() as client:
            for value in (b"marker", b"later", b"last"):
                await client.put(b"key", value * 10)
        await asyncio.sleep(1)
        for member in site.members:
            await member.terminate()
        (segment,) = (
            path for path in site.members[0].data_dir.glob("member/wal/*") if b"marker" in path.read_bytes()
        )
        segment.write_bytes(segment.read_bytes().replace(b"marker", b"broken"))
        await site.members[0].start()
        await asyncio.sleep(1)
        for certificate in (*client_certificates(site), site.issue("web", ["192.0.2.1"])):
            assert await site.answers(certificate, repair) == [], certificate
        assert await site.answers(site.issue("any", ["127.0.0.2"]), repair) == ["repair_reply"]


@in_process
async def test_a_server_needs_the_host_or_the_name_of_the_member_that_it_claims_to_be(site):
    async with site.cluster.running():
        assert await site.granted(site.issue("web", ["192.0.2.1"])) == {"members_reply"}
        assert await site.granted(site.issue("m2", ["192.0.2.1"])) == set(site.requests())
        assert await site.granted("m3") == set(site.requests()) - {"verdict"}
        for usages in ((SERVER, CLIENT), ()):
            assert await site.granted(site.issue("any", ["127.0.0.2"], usages)) == set(site.requests())


@in_process
@pytest.mark.parametrize("common_name", ["m2", "etcd-member-m2"])
async def test_a_member_catches_up_although_the_leader_has_moved_meanwhile(site, common_name):
    first, second, third = site.members
    url = "https://127.0.0.12:2382"
    async with site.cluster.running() as cluster, cluster.client() as client:
        await third.terminate()
        await ready(client)
        await client.member_update(second.id, [url])
        await second.terminate()
        site.use(second, site.issue(common_name, ["127.0.0.12"]), f"--listen-peer-urls={url}")
        await second.start()
        await ready(client)
        if first.engine.status().leader_id == first.id:
            await first.engine.transfer_leadership(second.id)
        await third.start()
        await eventually(lambda: third.engine.status().leader_id, "a leader for the member that was away")


@in_process
async def test_a_server_on_another_host_cannot_end_a_member(site):
    async with site.cluster.running():
        hello = site.requests()["verdict"] | {"member_id": 7, "data_id": 0}
        refusal = {"type": "verdict", "verdict": Verdict.FORGOTTEN}
        await site.answers(site.issue("web", ["192.0.2.1"]), hello, refusal)
        assert site.members[0].is_running
        await site.answers(site.issue("successor", ["127.0.0.2"]), hello, refusal)
        assert "already been bootstrapped" in (await site.members[0].ended())[1]


@in_process
async def test_a_supervised_member_also_needs_the_name(site, supervised):
    async with site.cluster.running():
        assert await site.granted(site.issue("any", ["127.0.0.2"])) == {"members_reply"}


@in_process
@pytest.mark.parametrize("is_shared", [True, False])
async def test_the_certificates_of_other_installers_form_a_store(site, is_shared):
    shared = site.issue("kubernetes", list(HOSTS.values()))
    for member in site.members:
        site.use(
            member, shared if is_shared else site.issue(f"etcd-member-{member.name}", [HOSTS[member.name]])
        )
    async with site.cluster.running() as cluster, cluster.client() as client:
        assert (await client.put(b"k", b"v")).revision == 2


@in_process
@pytest.mark.parametrize(
    ("flag", "accepted", "refused"),
    [
        ("--peer-cert-allowed-cn=m1,m2,m3", ("m3", ["127.0.0.2"]), ("node", ["127.0.0.2"])),
        (
            "--peer-cert-allowed-hostname=a.example,127.0.0.1,127.0.0.3",
            ("x", ["127.0.0.2", "*.example"]),
            ("m2", ["127.0.0.2"]),
        ),
    ],
    ids=["common names", "hosts"],
)
async def test_the_allowed_names_restrict_the_peers(site, flag, accepted, refused):
    good = site.issue(*accepted)
    for member in site.members:
        site.use(member, good if member.name == "m2" else member.name, flag)
    async with site.cluster.running():
        assert await site.granted(good) == set(site.requests())
        assert await site.granted(site.issue(*refused)) == set()
        assert await site.granted(site.issue(*accepted, [CLIENT])) == set()


@in_process
async def test_the_allowed_names_also_restrict_whom_a_member_asks_but_not_the_client_urls(site):
    async with site.cluster.running():
        first = site.members[0]
        args = flags.parser().parse([*first.argv, *first.flags, "--peer-cert-allowed-cn=m3"])
        args.peer_trust = settings.peer_trust(args)
        dialling = site.context("m1")
        peer_rule.guard_handshakes(dialling, settings.allowed_names(args))
        assert (await who_is_there([URLS["m3"]], dialling)).members
        with pytest.raises(OSError, match="'m2' is not in --peer-cert-allowed-cn"):
            await who_is_there([URLS["m2"]], dialling)
        assert main.join_context(args, dialling).sslobject_class is ssl.SSLObject
        args = flags.parser().parse([*first.argv, *first.flags, "--peer-cert-allowed-hostname=127.0.0.3"])
        assert main.join_context(args, dialling).sslobject_class is ssl.SSLObject


def test_an_intermediate_for_clients_issues_no_member(site):
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name.from_rfc4514_string("CN=clients")
    builder = certs._certificate_builder(name, name, key.public_key(), datetime.timedelta(1))
    for_clients = builder.add_extension(x509.ExtendedKeyUsage([CLIENT]), False).sign(key, hashes.SHA256())
    leaf = ssl.PEM_cert_to_DER_cert(site.authority._issue("m1", (), ["127.0.0.1"], ()).cert_pem.decode())
    peer_rule.check_chain([leaf], peer_rule.AllowedNames())
    with pytest.raises(Untrusted, match="a client's certificate"):
        peer_rule.check_chain(
            [leaf, for_clients.public_bytes(serialization.Encoding.DER)], peer_rule.AllowedNames()
        )
    with pytest.raises(Untrusted, match="malformed"):
        peer_rule.check_chain([leaf[:-1]], peer_rule.AllowedNames())


def test_a_connection_without_a_certificate_is_no_member():
    assert not peer_rule.is_of_member(Binding.HOST, None, "m1", ["https://127.0.0.1:2380"])


@pytest.mark.parametrize(
    ("words", "complaint"),
    [
        ("--peer-cert-allowed-cn=a", "need --peer-trusted-ca-file"),
        ("--peer-cert-allowed-hostname=a --peer-auto-tls", "need --peer-trusted-ca-file"),
        ("--peer-cert-allowed-cn=a --peer-cert-allowed-hostname=a", "mutually exclusive"),
    ],
)
def test_allowed_names_that_cannot_be_enforced_are_refused(words, complaint):
    with pytest.raises(FatalError, match=complaint):
        settings.check(command_line.parse(words.split()))


def test_the_configuration_file_has_allowed_names(tmp_path):
    (tmp_path / "etcd.yaml").write_text("peer-transport-security: {allowed-cn: [a, b]}")
    args = command_line.parse([f"--config-file={tmp_path}/etcd.yaml"])
    assert settings.allowed_names(args) == peer_rule.AllowedNames(["a", "b"], [])


@in_process
async def test_the_dates_matter_only_in_the_certificates_of_the_user(
    site, tmp_path, tls, monkeypatch, caplog
):
    monkeypatch.setattr(certs, "CLOCK_SKEW", -datetime.timedelta(hours=2))  # as with a clock that is ahead
    without_files = Cluster(tmp_path / "plain", tls, 2)
    for member in without_files.members:
        member.argv = [*member.argv[: member.argv.index("--peer-cert-file")], "--peer-auto-tls"]
    async with without_files.running():
        pass
    async with site.cluster.running():
        assert await site.granted(site.issue("m2", ["127.0.0.2"])) == set()
    assert any("not yet valid" in str(getattr(line, "pairs", "")) for line in caplog.records)


def test_a_certificate_needs_a_common_name_only_if_names_are_listed():
    chain = [hierarchy.issue("", organization="peers", sans=(x509.DNSName("m1"),)).der]
    peer_rule.check_chain(chain, peer_rule.AllowedNames())
    with pytest.raises(Untrusted, match="the common name '' is not in"):
        peer_rule.check_chain(chain, peer_rule.AllowedNames(["m1"]))
