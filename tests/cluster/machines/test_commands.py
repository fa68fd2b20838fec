"""`balsa join` and `leave`, against a simulated first machine."""

import asyncio
import errno
import os
import re
import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest

from balsa_certs.ca import CertificateAuthority
from balsa_certs.kubeconfig import KubeConfig
from balsa_launcher.machines import autostart, discovery, join
from balsa_launcher.state import intents, joined
from balsa_launcher.supervisor import scope
from balsa_node.machine import membership
from balsa_node.machine.enrolment import Denied
from balsa_node.network.overlay import probe
from tests.cluster.simulated.cluster import names_in
from tests.cluster.simulated.servers import gvr
from tests.support.tables import text

pytestmark = pytest.mark.costly

JOIN = f"join 192.0.2.1:7443 --token abcdef.0123456789abcdef --discovery-token-ca-cert-hash sha256:{'0' * 64}"
JOIN += " --node-name far"
NODE = "/api/v1/nodes/far"
SETTINGS = membership.Membership.read(Path(__file__).with_name("machine-format-1.json"))


class FirstMachine:
    """It admits `far`, whose Node is ready when its process is."""

    def __init__(self, sim, monkeypatch):
        self.sim = sim
        self.authority = CertificateAuthority.create("first")
        self.largest_bytes = 1500
        self.refusal = None
        self.address = "192.0.2.7"
        at_port = sim.at_port
        sim.at_port = lambda port, *rest: self._answer(*rest) if port == 7443 else at_port(port, *rest)
        sim.processes._on_ready = lambda process: process.plan.name == "node" and self._ready()
        monkeypatch.setattr(discovery, "discover", self._discover)
        monkeypatch.setattr(membership, "certificate", self._certificate)
        monkeypatch.setattr(join.Settings, "of", lambda _: SETTINGS.settings)
        monkeypatch.setattr(probe, "source_towards", lambda _: self.address)
        monkeypatch.setattr(join, "Probe", self._probe)
        monkeypatch.setattr(scope, "SYSTEMD_BOOTED", sim.directory / "systemd")

    def _discover(self, server, token, _):
        return KubeConfig(f"https://{server}", self.authority.cert_pem, token=token)

    def _probe(self, address, _):
        return SimpleNamespace(
            address=address, close=lambda: None, passes=lambda _, size, __: size <= self.largest_bytes
        )

    async def _certificate(self, _, name, annotations):
        self.annotations = annotations
        if self.refusal:
            await asyncio.sleep(100 if self.refusal == "silence" else 0)
            raise self.refusal
        if not self.sim.get("nodes", name):
            self.sim.clock.after(
                0.1, lambda: self.sim.put("nodes", name, spec={"podCIDR": SETTINGS.pod_cidr})
            )
        return self.authority.issue_client(name)

    def _ready(self):
        if node := self.sim.get("nodes", "far"):
            self.sim.api.update(
                gvr("nodes"), node | {"status": {"conditions": [{"type": "Ready", "status": "True"}]}}
            )

    def _answer(self, method, target, headers, body):
        answer = self.sim.handle(method, target, headers, body)
        if method == "PATCH" and answer.status == 200:  # it wants to leave
            self.sim.clock.after(0.5, lambda: self.sim.api.delete(gvr("nodes"), "far"))
        return answer


@pytest.fixture
def first(sim, monkeypatch):
    return FirstMachine(sim, monkeypatch)


def test_a_machine_joins_restarts_and_leaves(sim, first):
    assert sim.balsa(JOIN) == text("""
          ✓ cluster trusted              0.0 s
          ✓ admitted as far              0.1 s
          ✓ VXLAN passes                 0.1 s
          ✓ far Ready                    1.6 s
        this machine is the node far after 1.6 s
        this machine does not run systemd; after a reboot, `balsa up` in this directory starts the node again
    """)
    assert sim.get("nodes", "far")["metadata"]["annotations"] == {
        "balsa.dev/machine-address": "192.0.2.7",
        "balsa.dev/vxlan-relayed": "false",
    }
    assert (sim.processes.names(), intents.Join.read(sim.home)) == (["machine-agent", "node"], None)
    assert sim.balsa("status").partition("\n\n")[2] == text("""
        network: netns (network namespaces, as root)
        this machine is the node far of the cluster at 192.0.2.1:7443
        supervisor: pid SELF, standby 6000000, 3.0 MiB; all: 6.0 MiB
    """)
    assert sim.session(JOIN, "up --nodes 1", "kill node", "down", "up").replace(JOIN, "join") == (
        "$ join\n"
        "2> balsa: this machine has joined 192.0.2.1 already; `balsa up` starts it, `balsa leave` "
        "ends that. If that cluster has moved or was replaced, add --rejoin, which keeps this "
        "node's volumes\n"
        "exit 1\n"
        "$ up --nodes 1\n"
        "2> balsa: this machine has joined a cluster elsewhere, whose control plane has its settings\n"
        "exit 1\n"
        "$ kill node\n"
        "2> balsa: this machine has joined a cluster elsewhere; type this command on a "
        "control-plane machine\n"
        "exit 1\n"
        "$ down\n"
        "stopped the cluster in HOME\n"
        "$ up\n"
        "starting the node in HOME\n"
        "  ✓ far Ready                    1.5 s\n"
    )

    (sim.home.nodes / "node-joined/local-volumes/data").mkdir(parents=True)
    assert sim.session("leave", "leave --delete-volumes", "leave") == (
        "$ leave\n"
        "2> balsa: this node holds the data of local volumes (data); nothing was changed. "
        "--delete-volumes deletes them, and `balsa join … --rejoin` takes them to another cluster\n"
        "exit 1\n"
        "$ leave --delete-volumes\n"
        "this machine has left the cluster, and HOME is tidied up\n"
        "$ leave\n"
        "2> balsa: this machine has joined no cluster in HOME\n"
        "exit 1\n"
    )
    assert (sim.names("nodes"), sim.processes.names(), sim.home.root.exists()) == ([], [], False)


def test_a_machine_follows_its_own_address_and_new_code(sim, first):
    sim.balsa(JOIN)
    first.address = "192.0.2.8"
    sim.clock.sleep(35)
    assert "--address=192.0.2.8" in sim.processes["machine-agent"].argv
    assert joined.load(sim.home).address == "192.0.2.8"
    sim.code, port = "2", sim.row("node")["port"]
    assert sim.balsa("up") == text("""
        the cluster is running a different Balsa version; restarting its processes while pods keep running
          ✓ supervisor started           0.0 s
        starting the node in HOME
          ✓ far Ready                    1.8 s
    """)
    assert (sim.row("node")["port"], sim.ask("pending")) == (port, {"processes": []})
    sim.balsa("down")
    assert (sim.exit_status, sim.home.network.exists()) == (0, False)


def test_what_stands_between_a_machine_and_its_cluster(sim, first):
    sim.balsa(JOIN)
    cut_off = {"type": "NetworkUnavailable", "status": "True", "message": "no VXLAN"}
    answers = [
        (200, {"status": {"conditions": [{"type": "Ready", "status": "True"}, cut_off]}}),
        (200, {"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}}),
        (500, {}),
        OSError("no route"),
        (401, {}),
    ]
    sim.answers[f"GET {NODE}"] = list(answers)
    assert [sim.balsa("status").splitlines()[-2] for _ in answers] == [
        "2> balsa: no VXLAN",
        "2> balsa: far is not Ready; see `balsa logs node`",
        "2> balsa: the cluster at https://192.0.2.1:7443 answers 500",
        "2> balsa: the cluster at https://192.0.2.1:7443 does not answer: no route",
        (
            "2> balsa: the cluster has removed this machine; `balsa leave` tidies up here, and `balsa "
            "join … --rejoin` adds it again with its volumes"
        ),
    ]
    sim.answers[f"GET {NODE}"] = sim.answers[f"PATCH {NODE}"] = OSError("no route")
    assert sim.balsa("up") == text("""
        starting the node in HOME
          ! the cluster at https://192.0.2.1:7443 does not answer: no route; the node keeps trying
    """)
    sim.answers[f"GET {NODE}"] = (404, {})
    assert sim.balsa("up").endswith("adds it again with its volumes\nexit 1\n")
    assert not sim.home.is_running()
    assert sim.balsa("leave") == text("""
        this machine has left the cluster, and HOME is tidied up
        the cluster could not be told, so delete the Node far there
    """)


def failure(sim):
    """Return the message of a join that leaves nothing behind."""
    *_, message, status = sim.balsa(JOIN).splitlines()
    assert (status, sim.names("nodes"), sim.home.root.exists()) == ("exit 1", [], False)
    return message.removeprefix("2> balsa: ")


def test_a_join_that_fails_is_undone(sim, first, monkeypatch):
    def taken(*_):
        raise OSError(errno.EADDRINUSE, "Address in use")

    messages = []
    for first.largest_bytes in (0, probe.SMALL_BYTES, 1300):
        messages.append(failure(sim))
    first.largest_bytes = 1500
    for first.refusal in (Denied("the name is taken"), "silence"):
        messages.append(failure(sim))
    first.refusal = None
    sim.processes.crashing["node"] = "no runtime"
    messages.append(failure(sim))
    sim.processes.crashing.clear()
    sim.processes.never_ready.add("node")
    monkeypatch.setattr("balsa_launcher.machines.member.POLL_S", 1)
    messages.append(failure(sim))
    monkeypatch.setattr(join, "Probe", taken)
    messages.append(failure(sim))
    sim.has_namespaces = False
    messages.append(failure(sim))
    assert messages == [
        (
            "VXLAN does not pass between 192.0.2.7 and 192.0.2.1: open UDP port 7443 on both machines, "
            "in both directions. There must be no NAT between them"
        ),
        (
            "the network between 192.0.2.7 and 192.0.2.1 drops packets of more than 178 bytes, and "
            "pods would send 1500. On a control-plane machine: balsa up --mtu 128"
        ),
        (
            "the network between 192.0.2.7 and 192.0.2.1 drops packets of more than 1350 bytes, and "
            "pods would send 1500. On a control-plane machine: balsa up --mtu 1300"
        ),
        "the cluster refuses this machine: the name is taken",
        "the cluster does not answer the request; see `balsa logs machine-agent` there",
        "node cannot start: no runtime",
        "far is not Ready: its log is empty",
        "cannot use UDP port 7443 for VXLAN: Address in use; is this machine in the cluster already?",
        "a machine needs network namespaces to join: not root; no user namespaces; see `balsa doctor`",
    ]


def test_a_machine_rejoins_under_its_name(sim, first):
    sim.balsa(f"{JOIN} --no-autostart")
    token = KubeConfig.load(joined.Files(sim.home).kubeconfig).token
    assert "so it keeps that name" in sim.balsa(f"{JOIN}ther --rejoin")
    first.largest_bytes = 0
    assert "VXLAN does not pass" in sim.balsa(f"{JOIN} --rejoin")
    assert (intents.Join.read(sim.home), sim.names("nodes")) == (None, ["far"])
    first.largest_bytes = 1500
    assert sim.balsa(
        JOIN.replace(".1:", ".2:").removesuffix(" --node-name far") + " --rejoin --no-autostart"
    ) == text("""
          ✓ cluster trusted              0.0 s
          ✓ admitted as far              0.0 s
          ✓ VXLAN passes                 0.0 s
          ✓ far Ready                    1.6 s
        this machine is the node far after 1.6 s
        after a reboot, `balsa up` in this directory starts the node again
    """)
    config = KubeConfig.load(joined.Files(sim.home).kubeconfig)
    assert (config.server, config.token) == ("https://192.0.2.2:7443", token)


@pytest.mark.parametrize(("name", "is_same"), [("far", True), ("earlier", False), ("near", False)])
def test_an_interrupted_join_goes_on_with_its_credential(sim, first, name, is_same):
    sim.home.create()
    sim.home.lock.touch()
    authority = first.authority.cert_pem
    intents.Join(name=name, server="https://192.0.2.1:7443", authority=authority, token="kept").write(
        sim.home
    )
    assert "this machine is the node far" in sim.balsa(JOIN)
    assert (KubeConfig.load(joined.Files(sim.home).kubeconfig).token == "kept") == is_same


def test_wrong_words(sim):
    lines = (JOIN.replace("abcdef.", "abc."), JOIN.replace("192.0.2.1", "?"), f"{JOIN}_")
    assert [sim.balsa(line).partition("argument ")[2][:60] for line in lines] == [
        "--token: it has to be like abcdef.0123456789abcdef\nexit 2\n",
        "ADDRESS[:PORT]: '?:7443' is no IPv4 address such as 192.0.2.",
        "--node-name: it has to be like worker-1\nexit 2\n",
    ]


@pytest.mark.parametrize("fails", [False, True])
def test_the_unit_of_an_ordinary_user(sim, first, monkeypatch, fails):
    def run(words, check, env, **_):
        assert env["XDG_RUNTIME_DIR"].endswith("/1000")
        calls.append(" ".join(words).partition(" balsa-node-")[0])
        if fails and check:
            raise subprocess.CalledProcessError(1, words, stderr=b"no bus\n")

    calls = []
    scope.SYSTEMD_BOOTED.mkdir()
    monkeypatch.setenv("XDG_CONFIG_HOME", str(sim.directory))
    for name in autostart.PRIVATE_VARIABLES:
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setattr(autostart, "os", SimpleNamespace(geteuid=lambda: 1000, environ=os.environ))
    monkeypatch.setattr(subprocess, "run", run)
    message = re.sub(r"-\w{8}\.", "-….", sim.plain(autostart.enable(sim.home)))
    units = sim.directory / "systemd/user"
    if fails:
        assert (message, names_in(units)) == (
            f"no systemd unit could be installed (no bus); {autostart.by_hand()}",
            [],
        )
    else:
        assert message.startswith("TMP/systemd/user/balsa-node-….service starts the node at your login")
        assert not autostart._private_file_path(sim.home).exists()
        autostart.disable(sim.home)
        assert (calls, names_in(units)) == (["systemctl --user enable", "systemctl --user disable"], [])


@pytest.mark.parametrize("ending", ["up --no-autostart", "down --delete"])
def test_a_cluster_starts_at_boot_from_when_it_is_asked_to_until_it_is_not(sim, monkeypatch, ending):
    monkeypatch.setattr(scope, "SYSTEMD_BOOTED", sim.directory)
    monkeypatch.setattr(autostart, "_unit_file_path", lambda _: sim.directory / "units/balsa.service")
    monkeypatch.setattr(autostart, "_systemctl", lambda *_: None)
    assert "cannot be used together" in sim.balsa("up --autostart --delete-after 1")
    assert "balsa.service starts the cluster" in sim.balsa("up --store-only --stores 1 --autostart")
    sim.balsa("up")
    assert "balsa.service" in names_in(sim.directory / "units")
    sim.balsa(ending)
    assert names_in(sim.directory / "units") == []
