"""A program written against c7c3ed4. It calls what has been lost or changed since, and prints the results as JSON.

Where today's code has corrected a result or a message, it prints only the part that has stayed.
"""

# Its imports are those of then.
# ruff: noqa: I001

import asyncio
import dataclasses
import json
import os
import re
import socket
import tempfile
from pathlib import Path
from types import SimpleNamespace as Double
from urllib.parse import urlsplit

from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509 import load_pem_x509_certificates

from certs import tls
from certs.ca import CertificateAuthority
from cluster import commands, pki, plan, readiness, spec as specs
from cluster.home import Home
from control_plane.api import protobuf_special
from control_plane.api.validation import environment, placement, volumes as claim_checks
from control_plane.apiserver import cel, messages, proxy, rules as kind_rules
from control_plane.apiserver.admission import pod_resources
from control_plane.apiserver.admission.policies import authorizer
from control_plane.apiserver.aggregator import registration
from control_plane.apiserver.authn import service_accounts, x509
from control_plane.apiserver.authz.interface import Attributes, Decision
from control_plane.apiserver.cel import ast, compiler, functions, lexer, literals, macros, operators, ordering
from control_plane.apiserver.cel import types, values, walk
from control_plane.apiserver.cel.library import conversions, lists, optionals, standard, strings, urls
from control_plane.apiserver.conversion import working_bytes
from control_plane.apiserver.crd import call_costs, costs, kind, openapi, rule, rules, served, validate
from control_plane.apiserver.patch.apply import declared
from control_plane.apiserver.services import fields
from control_plane.apiserver.storage import codec
from control_plane.client.clock import SystemClock
from control_plane.controllers import context, node_fit, revisions, taint_eviction
from control_plane.controllers.cronjob.schedule import parse_duration_s
from control_plane.controllers.garbage_collector import graph
from control_plane.scheduler.cache import Cache
from control_plane.scheduler.framework import affinity
from control_plane.scheduler.framework.pod_info import pod_info
from node.agent import (
    agent,
    container_config,
    container_files,
    cri_log,
    dynamic_resources,
    node_selector,
    restart,
)
from node.agent.eviction import usage
from node.agent.parts import Parts
from node.agent.server import KubeletServer
from node.agent.volumes import config_map, interface, payload, secret
from node.proxy.userspace_udp import UdpListener
from node.runtime.interface import ContainerConfig, Mount
from node.runtime.process import images, spec as process_spec
from store.api import join
from store.client import codec as store_codec
from store.client.endpoints import Endpoints
from store.lease.clock import LeaseClock
from store.raft import disk, measured, storage
from store.raft.config import RaftConfig

TAINT = {"key": "gpu", "value": "yes", "effect": "NoSchedule"}
NODE = {"metadata": {"name": "a", "labels": {"zone": "z"}}}
CONTAINER = {
    "name": "main",
    "image": "x",
    "securityContext": {"runAsUser": 7, "capabilities": {"add": ["KILL"]}},
}
POD = {
    "metadata": {"name": "web", "namespace": "shop", "uid": "u"},
    "spec": {
        "containers": [CONTAINER],
        "nodeSelector": {"zone": "z"},
        "securityContext": {"fsGroup": 3},
        "resourceClaims": [{"name": "gpu", "resourceClaimName": "mine"}],
    },
}
SCHEMA = {"type": "object", "properties": {"size": {"type": "integer"}}}
VERSION = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": SCHEMA}}
NAMES = {"kind": "Box", "plural": "boxes", "singular": "box", "listKind": "BoxList"}
DEFINITION = {
    "metadata": {"name": "boxes.a.example", "uid": "d"},
    "spec": {"group": "a.example", "scope": "Cluster", "names": NAMES, "versions": [VERSION]},
    "status": {"acceptedNames": NAMES},
}


def raised(function, *arguments):
    try:
        function(*arguments)
    except Exception as error:
        return type(error).__name__, str(error)
    return None


def shown(value):
    """Leave out the fields that records have gained."""
    return re.sub(r", (data_id|may_stay)=\w+", "", repr(value))


def pick(holder, names):
    return [getattr(holder, name) for name in names.split()]


def of_the_launcher(directory):
    ports = {"apiserver": 1, "store-1/client": 2, "store-1/peer": 3, "node-1": 4}
    spec = specs.ClusterSpec(stores=1, schedulers=0, controller_managers=0, nodes=1, ports=ports)
    home = Home(directory / "home")
    home.create()
    spec.write(home)
    pki.ensure(home, spec, "10.0.0.9", "https://127.0.0.1:7")
    yield pick(specs.load(home), "stores apiservers schedulers controller_managers nodes hollow_nodes")
    yield specs.ClusterSpec().store_names(), specs.ClusterSpec(1, "t", 5).stores, spec.apiserver_names()
    more = dataclasses.replace(spec, nodes=2, hollow_nodes=9, schedulers=1)
    yield more.node_names(), more.hollow_names(), more.scheduler_names(), more.controller_manager_names()
    yield [each.sans[:7] for each in pki.leaves(spec, "10.0.0.9") if each.file == "apiserver"]  # more follow
    yield "https://127.0.0.1:7" in home.kubeconfig.read_text()
    yield plan.service_address("10.1.0.0/16"), plan.pod_cidr(spec, 2), readiness.Stage("up", 1.0).reached_s
    yield commands.Command("own", "does", print, len).run("ab"), specs.NetworkMode.NETNS


def of_the_store(directory):
    members = [Double(id=n, name="", peer_urls=[f"u{n}"], client_urls=[], is_learner=False) for n in (1, 2)]
    yield join.find_own(members, "me", ["u2"]), raised(join.find_own, members, "me", ["u3"])
    yield repr(store_codec.error_of(404, b'{"code":5,"message":"etcdserver: requested lease not found"}'))
    yield store_codec.decode(store_codec.LeaseKeepAliveLine, b'{"error":{"code":5}}').error.code
    endpoints = Endpoints(["http://a:1", "http://b:1"], None)
    yield endpoints.worked(endpoints.all[1])
    clock = LeaseClock()
    clock.promote([Double(id=1, ttl_s=9, remaining_s=0)], 1.0)
    yield clock.next_deadline()
    yield storage.has_log(RaftConfig("a", directory, {"a": []}), disk.OsDisk())
    yield storage.Storage(1, 2, None, None, None, None, 3, 4).applied
    log = directory / "log"
    for file in disk.OsFile(log, os.O_WRONLY), disk.OsDisk().append(log), measured.MeasuredDisk().append(log):
        file.write(b"ab")
        file.close()
    yield log.read_text()


def of_the_api(directory):
    yield protobuf_special.parse_duration_ns("1h2s"), protobuf_special.format_duration(90 * 10**9)
    yield parse_duration_s("1.5h"), raised(parse_duration_s, "soon")
    yield list(environment.variable("env[0]", {})), list(environment.env_from("from[2]", {"secretRef": {}}))
    yield list(placement.node_selector_term("term", {"matchExpressions": [{"key": "a", "operator": "In"}]}))
    yield list(claim_checks.size("size", {"storage": "-1"})), list(claim_checks.access_modes("modes", []))
    yield pod_resources.is_extended("a.example/gpu"), pod_resources.of_pod(POD["spec"], "limits")


def of_the_api_server(directory):
    foreign = {"apiVersion": "v1", "kind": "Pod", "metadata": {}}
    yield (
        codec.decode_stored(b"k8s\0", 5, lambda _: foreign),
        codec.with_revision(b"k8s\0", 5, lambda _: foreign),
    )
    service = {"metadata": {}, "spec": {"clusterIP": "10.0.0.1"}}
    yield fields.set_families(service, ["IPv4"]), service
    job = foreign | {"apiVersion": "batch/v1", "kind": "Job"}  # the text for the core group was wrong
    yield declared.message(job, None, ["spec.odd"], "shop"), service_accounts.user_info("a", "b", "c")
    yield messages.Connection("a", None, None, {"b": 1}).memo, messages.Connection().certificate_der()
    target = Double(prefix="/proxy", backend=Double(authority="pod:80", host="pod"))
    yield proxy.rewritten(location="http://pod:80/a?b", target=target)
    authorities = [CertificateAuthority.create(name) for name in ("other", "ours")]
    (client,) = load_pem_x509_certificates(authorities[1].issue_client("ann", ["dev"]).cert_pem)
    trusted = load_pem_x509_certificates(b"".join(each.cert_pem for each in authorities))
    read = x509.read_certificate(client.public_bytes(Encoding.DER), trusted)
    yield pick(read, "common_name organizations issuer_index"), x509.issuer_index(client, trusted[:1])

    async def authorize(asked):
        return Decision.ALLOW, f"{asked.user.name} may {asked.verb}"

    ann, bob = (service_accounts.user_info("a", name, "") for name in ("ann", "bob"))
    asking = authorizer.Asking(Double(authorize=authorize), ann)
    check = authorizer.ResourceCheck(asking, Attributes(user=bob, verb="get"))
    yield check.asking.ask(check.attributes), authorizer.PathCheck(asking=asking, path="/").path


def of_custom_resources(directory):
    found = served.served(DEFINITION, b"", lambda *_: None)
    request = Double(stored_resource=found.storage, info=Double(subresource=""))
    box = {"apiVersion": "a.example/v1", "kind": "Box", "metadata": {"name": "b"}, "size": "big"}
    yield [each.field for each in kind_rules.validate_create(request, box)]
    yield asyncio.run(working_bytes(found.storage, [b'{"apiVersion":"a.example/v1"}']))
    yield (
        kind.CustomVersion(VERSION, None, "a.example", "Box").schema,
        list(registration.custom([DEFINITION])),
    )
    for document in openapi.v3_document(found.resources), openapi.v2_addition(list(found.resources)):
        yield sorted(document["paths"])
    documents = openapi.CustomDocuments()
    documents.change(None, found)
    yield documents.v3_keys(), pick(rule.Case(1, 2, SCHEMA, "spec"), "kind value old path")
    yield [each.problem for each in rule.compiled(SCHEMA, [{"rule": "self.size > 0"}], is_root=True)]
    yield rules.out_of_budget("", "object"), validate.number(1e30)
    texts = [
        {"type": "string", **more} for more in ({}, {"maxLength": 5}, {"enum": ["ab"]}, {"format": "date"})
    ]
    holders = [{"type": "array", "items": texts[0]}, {"type": "object", "additionalProperties": texts[0]}]
    yield [costs.max_size(each) for each in (None, SCHEMA, *texts, *holders)], costs.max_items({})
    yield costs.estimate(cel.compile_expression("self > 0", {"self": cel.INT}), {"type": "integer"}) < 5
    given = [call_costs.Argument(95, 7, holds_text=True), call_costs.Argument(13, is_text=True, literal=2)]
    calls = {
        1: "trim string url sum sort reverse value lists.range flatten join other",
        2: "matches contains format containsIP containsCIDR sets.equivalent flatten join orValue split",
        3: "replace split slice",
    }
    yield {
        f"{name}/{n}": call_costs.cost_of(name, (given * 2)[:n]) for n in calls for name in calls[n].split()
    }


def of_expressions(directory):
    budget, some, none = cel.Budget(100), values.Optional(1), values.Optional(None, False)
    yield operators.add("a" * 30, "b", budget), operators.contains(1, [1, 2], budget), budget.left
    yield operators.index([4], 0), raised(operators.index, [], 0), raised(operators.select, {}, "a")
    yield (
        operators.optional_index({}, "a"),
        operators.select_optional({"a": 1}, "a"),
        operators.select(none, "a"),
    )
    yield functions.text_cost("a" * 25), functions.item_cost([1]), standard.matching_cost("abc", "a.*b.")
    yield lists.sum_([1, 2]), lists.sum_durations([conversions.nanoseconds(5)]), standard.matches("ab", "^a")
    yield optionals.or_(none, some), optionals.or_value(none, 2), strings.reverse("ab")
    yield strings.replace_some("aaa", "a", "b", 2), urls.host(urls.URL("a://b:1/c", urlsplit("a://b:1/c")))
    yield [each.value for each in lexer.tokens("f(1, 'a')")], raised(lexer.tokens, "#")[0]
    bound, item = {}, types.variable(letter="A")
    yield (
        types.assignable(types.list_of(item), types.list_of(cel.INT), bound),
        str(types.substitute(item, bound)),
    )
    yield (
        types.assignable(cel.INT, cel.STRING),
        str(types.join(types.list_of(cel.INT), types.list_of(cel.BOOL))),
    )
    yield str(values.TypeValue(cel.INT).type), str(functions.type_names()["int"])
    yield (
        ordering.ordered("ab", [2, 1]),
        ordering.cost(["a"]),
        ordering.sorts(types.list_of(cel.INT), cel.INT),
    )
    x, one, reported = ast.Ident(0, "x"), ast.Literal(1, 1), []
    literals.common([x, one], [cel.INT, cel.STRING], False, lambda *why: reported.append(why))
    literals.check_argument("duration", [ast.Literal(3, "soon")], lambda *why: reported.append(why))
    yield reported
    more = ast.Call(0, "_+_", (x, one))
    mapped = ast.Comprehension(0, "map", ast.Ident(0, "all"), ("x",), more, ast.Call(0, "_>_", (x, one)))
    maybe = ast.Select(0, ast.MapOf(0, [(ast.Literal(0, "a"), one, False)]), "b", optional=True)
    for tree in mapped, ast.Bind(0, "bind", "x", one, more), maybe:
        program = compiler.compile_tree("", tree, {"all": types.list_of(cel.INT)})
        yield program.evaluate({"all": [1, 2]}), sorted(walk.names(tree)), str(program.result_type)
    yield str(macros.bind(compiler.Compiler(functions.Library(), {}), ast.Bind(0, "bind", "x", one, x))[1])


def of_control_loops(directory):
    yield node_fit.matches_node(POD["spec"], NODE), taint_eviction.tolerates({"operator": "Exists"}, TAINT)
    yield affinity.untolerated(affinity.taints([TAINT]), (), [affinity.NO_SCHEDULE]).key
    owner = {**POD, "apiVersion": "apps/v1", "kind": "DaemonSet", "spec": {"template": {"metadata": {}}}}
    yield revisions.new(owner, []), context.Options(node_cidr_mask_size=26).node_cidr_mask_size
    yield context.Context(None, None, None, None, len).now("ab")
    yield graph.Node(None, False, [{"uid": "o", "blockOwnerDeletion": True}]).blocks("o")
    clock = Double(monotonic=lambda: 0.0)
    cache = Cache(clock, 5.0)
    cache.assume(pod_info({**POD, "spec": {"containers": [], "nodeName": "a"}}))
    cache.finish_binding("u")
    for now_s in 4.0, 5.0, 6.0:
        clock.monotonic = lambda now_s=now_s: now_s
        yield [each.uid for each in cache.expire()]


def of_the_node(directory):
    yield node_selector.matches_node(POD, NODE), node_selector.untolerated(POD, [TAINT], "NoSchedule")
    yield pick(
        agent.Options(None, directory, cluster_dns=["a"], proxy=False), "cluster_dns cluster_domain proxy"
    )
    yield dynamic_resources.unprepared(POD), container_config.hostname(POD)
    yield pick(container_config.security(POD, CONTAINER), "run_as_user supplemental_groups add_capabilities")
    yield raised(
        container_config.security, POD, {**CONTAINER, "securityContext": {"runAsNonRoot": 1, "runAsUser": 0}}
    )
    sandbox = container_config.sandbox(POD, 0, "logs", ["10.0.0.10"], "home.example")
    config = ContainerConfig(
        "main", 0, "x", [], [], [], "log", mounts=[Mount(host_path="/", container_path="/a")]
    )
    yield process_spec.etc_files(sandbox, ["10.1.0.2"], config), process_spec.mounts_of(config, "u", [])
    yield (
        process_spec.hosts_file(sandbox, []),
        process_spec.resolv_conf(sandbox),
        images.Image("a", "/b", {}).rootfs,
    )
    ended = Double(id="c", created_at_ns=0, finished_at_ns=10**9, sandbox_id="s", config=config)
    yield restart.restart_at_s(ended), restart.waiting_s(ended), restart.next_backoff_s(ended)
    log = container_files.log_directory(directory, POD) / "0.log"
    log.parent.mkdir(parents=True)
    log.write_bytes(b"".join(b"2020-01-01T00:00:00.000000000Z stdout F %d\n" % n for n in range(3)))
    yield [each.content for each in cri_log.records(log, cri_log.offset_of_tail(log, 2))]
    yield (
        container_files.remove_logs(directory, POD),
        log.exists(),
        len(usage.measure([(POD, [])], directory, directory)),
    )
    yield (
        raised(payload.from_keys, {}, [{"key": "k"}], 0, False, "secret"),
        interface.Volume(directory, True, True).of_node,
    )
    for plugin in config_map.ConfigMapVolume(), secret.SecretVolume():
        log.parent.mkdir()
        yield plugin.field, asyncio.run(plugin.tear_down(log.parent)), log.parent.exists()


def of_the_kubelet_api(directory):
    """Administrators get as far as a path that does not exist; others are refused."""
    authority = CertificateAuthority.create("ca")
    ca, files = directory / "ca.crt", {}
    authority.write(ca, directory / "ca.key")
    pairs = {"node": authority.issue_server("node", ["127.0.0.1"])}
    pairs |= {group: authority.issue_client("ann", [group]) for group in ("system:masters", "dev")}
    for name, pair in pairs.items():
        files[name] = directory / f"{name}.crt", directory / f"{name}.key"
        pair.write(*files[name])
    parts = Parts(*[None] * 8, directory, list, dict, cluster_dns=["a"])
    yield parts.cluster_dns, parts.cluster_domain, parts.services(), parts.node()

    async def status(group, is_required):
        server = KubeletServer("node", parts, None, None, SystemClock(), lambda: None)
        with socket.create_server(("127.0.0.1", 0)) as listener:
            url = f"https://127.0.0.1:{listener.getsockname()[1]}/none"
            await server.start(listener, tls.server_context(*files["node"], ca, is_required))
            answer = await asyncio.to_thread(readiness.get, url, tls.client_context(ca, *files[group]))
            await server.stop()
        return answer[0]

    for is_required in True, False:
        yield [asyncio.run(status(group, is_required)) for group in ("system:masters", "dev")]


def of_cel_operators(directory):
    from control_plane.apiserver.cel.frame import Frame
    from control_plane.apiserver.cel.overloads import OPERATORS

    frame, add = Frame({"x": 2}, cel.Budget(100)), OPERATORS["_+_"]
    yield sorted(OPERATORS), str(add.result([cel.INT, cel.INT])), add.result([cel.INT, cel.STRING])
    yield add.code([lambda frame: frame.values["x"], lambda _: 3])(frame)
    yield OPERATORS["_||_"].code([lambda _: True, lambda _: 1 / 0])(frame)


def of_the_proxy(directory):
    asked = []
    listener = UdpListener(Double(pick=asked.append), None)
    yield listener.received(b"a", ("10.0.0.1", 9)), listener.answer(b"b", ("10.0.0.1", 9)), asked


if __name__ == "__main__":
    results = {}
    for part in [each for name, each in dict(globals()).items() if name.startswith("of_")]:
        with tempfile.TemporaryDirectory() as temporary:
            results |= {f"{part.__name__} {n}": each for n, each in enumerate(part(Path(temporary)))}
    print(json.dumps(results, default=shown))
