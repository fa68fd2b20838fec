"""Names that do not resolve and connections that fail. A case that expects "" is a near miss."""

import pytest

from tests.tools.why.build import ago, cases
from tests.tools.why.failures import (
    POSSIBLE,
    RUNNING,
    causes,
    check,
    crashed,
    env,
    explained,
    files,
    policy,
    served,
    service,
)

ELSEWHERE = served("db", "data")
IN_DATA = "cannot resolve 'db': service/db is in the namespace data, not in default"
UNNAMED = "socket.gaierror: [Errno -2] Name or service not known"
NO_ANSWER = "socket.gaierror: [Errno -3] Temporary failure in name resolution"
NO_DNS = "networkpolicy/np does not let it reach the cluster's DNS"
TO_DNS = {"namespaceSelector": {}, "podSelector": {"matchLabels": {"k8s-app": "kube-dns"}}}
REFUSED = "dial tcp 10.96.0.7:5432: connect: connection refused"


def lookup(name: str) -> str:
    return f"dial tcp: lookup {name} on 10.96.0.10:53: no such host"


def waiting(script: str, **container) -> dict:
    return {"init": True, "state": RUNNING, "c": {"command": ["sh", "-c", script], **container}}


@pytest.mark.parametrize(
    "log",
    [
        f"panic: {lookup('db')}\n\ngoroutine 1 [running]:\nmain.main()\n\t/src/main.go:12 +0x1d\nexit status 2",
        "Error: getaddrinfo ENOTFOUND db\n    at onlookup (node:dns:1:2) {\n  errno: -3008\n}\n\nNode.js v20",
        "Exception: failed\n\tat a.B.c(B.java:3)\nCaused by: java.net.UnknownHostException: db\n\t... 9 more",
        "redis.exceptions.ConnectionError: Error -2 connecting to db:6379. Name or service not known.",
        "HTTPConnectionPool(host='db', port=80): Max retries ([Errno -2] Name or service not known)",
        'nginx: [emerg] host not found in upstream "db:8080" in /etc/nginx/nginx.conf:12',
        'psql: error: could not translate host name "db" to address: Name or service not known',
        "Could not connect to Redis at db:6379: Name or service not known",
        "ERROR 2005 (HY000): Unknown MySQL server host 'db' (-2)",
        "curl: (6) Could not resolve host: db",
        "wget: bad address 'db:8080'",
        "wget: unable to resolve host address 'db'",
        '{"level":"error","error":"lookup db: no such host"}\n2026-01-01T10:00:00Z shutting down',
    ],
)
def test_a_name_is_found_in_each_languages_error(log: str) -> None:
    assert causes(log, **ELSEWHERE) == IN_DATA
    assert causes(log, **served()) == "", "the Service is there by now"


@pytest.mark.parametrize(
    "log",
    [
        REFUSED,
        "dial tcp 10.96.0.7:5432: i/o timeout",
        "Error: connect ECONNREFUSED 10.96.0.7:5432",
        "org.postgresql.util.PSQLException: Connection to db:5432 refused. Check that the hostname is correct",
        "io.netty.ConnectException: Connection refused: db/10.96.0.7:5432",
        'psql: error: connection to server at "db" (10.96.0.7), port 5432 failed: Connection refused\n\tIs',
        "redis.exceptions.ConnectionError: Error 111 connecting to db:5432. Connection refused.",
        "curl: (7) Failed to connect to db port 5432 after 1 ms: Couldn't connect to server",
        "wget: can't connect to remote host (10.96.0.7): Connection refused",
    ],
)
def test_a_server_is_found_in_each_languages_error(log: str) -> None:
    closed = served() | policy("db", "Ingress")
    assert causes(log, **closed) == "cannot connect to service/db: networkpolicy/np does not admit it"
    assert causes(log, **served()) == ""


@cases(
    {
        "misspelt": (
            lookup("postgress"),
            served("postgres"),
            "no service/postgress; there is service/postgres",
        ),
        "with a release's prefix": (lookup("redis"), served("shop-redis"), "there is service/shop-redis"),
        "in a wrong namespace": (
            lookup("db.default.svc.cluster.local"),
            ELSEWHERE,
            "is in the namespace data",
        ),
        "in no namespace": (lookup("db.prod.svc"), ELSEWHERE, "there is no namespace prod"),
        "in a misspelt one": (lookup("db.dta"), ELSEWHERE, "is in the namespace data"),
        "without svc": (lookup("db.data.cluster.local"), ELSEWHERE, "not the form of a Service's name"),
        "a module": ("Module not found: Error: Can't resolve 'lodash'", {}, ""),
        "a class": ("InvalidOperationException: Unable to resolve service for type 'a'", {}, ""),
        "a user": ("error: lookup alice: not found", {}, ""),
        "a word": ("error connecting to database: Name or service not known", {}, ""),
        "of the internet": (lookup("db.io"), ELSEWHERE, ""),
        "right": (lookup("db.data"), ELSEWHERE, ""),
        "headless": (lookup("db-0.db"), {"services": [service("db", clusterIP="None")]}, "is headless"),
        "headless and ready": (lookup("db"), served(clusterIP="None"), ""),
        "alias of an address": (
            lookup("db"),
            served(type="ExternalName", externalName="192.0.2.1"),
            "to be a name",
        ),
        "alias of nothing": (
            lookup("db"),
            served(type="ExternalName", externalName="a.b.svc.cluster.local"),
            "alias",
        ),
        "host network": (lookup("db"), served() | {"spec": {"hostNetwork": True}}, "with hostNetwork"),
        "host network, done right": (
            lookup("db"),
            served() | {"spec": {"hostNetwork": True, "dnsPolicy": "ClusterFirstWithHostNet"}},
            "",
        ),
        "own search list": (
            lookup("db"),
            ELSEWHERE | {"spec": {"dnsConfig": {"searches": ["data.svc"]}}},
            "",
        ),
        "unnamed, in the code": (
            UNNAMED,
            ELSEWHERE | {"c": {"args": ["connect(('db', 5432))"]}},
            "namespace data",
        ),
        "unnamed, in a variable": (
            UNNAMED,
            ELSEWHERE | {"c": env(DB_HOST="db")},
            "namespace data, not in default" + POSSIBLE,
        ),
        "unnamed, in a file": (
            UNNAMED,
            ELSEWHERE | files({"a": "url: pg://u:p@db/x"}),
            "given 'db'" + POSSIBLE,
        ),
        "unnamed, and all resolve": (UNNAMED, served() | {"c": env(DB_HOST="db")}, ""),
        "another error": ("KeyError: 'x'", ELSEWHERE | {"c": env(DB_HOST="db")}, ""),
        "followed by another error": (f"{lookup('db')}\nFATAL: the licence has expired", ELSEWHERE, ""),
        "followed by a message": (f"{lookup('db')}\nWORKERS has to be even", ELSEWHERE, ""),
        "followed by a supervisor": (
            f"{lookup('db')}\n[ERROR] Worker failed to boot.",
            ELSEWHERE,
            IN_DATA + POSSIBLE,
        ),
        "just restarted": (
            lookup("db"),
            ELSEWHERE | {"state": crashed() | {"state": {"running": {"startedAt": ago(1)}}}},
            IN_DATA,
        ),
        "survived": (f"{lookup('db')}, continuing without it", ELSEWHERE, ""),
        "a warning": (f"WARN {lookup('db')}\nloading the index", ELSEWHERE, ""),
        "out of memory": (lookup("db"), ELSEWHERE | {"state": crashed(137, reason="OOMKilled")}, ""),
        "while it runs": (lookup("db"), ELSEWHERE | {"state": RUNNING}, IN_DATA + POSSIBLE),
        "while it is ready": (lookup("db"), ELSEWHERE | {"state": RUNNING | {"ready": True}}, ""),
    }
)
def test_names(case) -> None:
    check(case)


@cases(
    {
        "all egress": (NO_ANSWER, policy("web", "Egress"), NO_DNS),
        "Go": (
            "lookup db on 10.96.0.10:53: read udp 10.244.0.5:4->10.96.0.10:53: i/o timeout",
            policy("web", "Egress"),
            NO_DNS,
        ),
        "only TCP": (NO_ANSWER, policy("web", "Egress", {"ports": [{"port": 53}]}), NO_DNS),
        "only its namespace": (NO_ANSWER, policy("web", "Egress", {"to": [{"podSelector": {}}]}), NO_DNS),
        "DNS by port": (NO_ANSWER, policy("web", "Egress", {"ports": [{"port": 53, "protocol": "UDP"}]}), ""),
        "DNS by label": (NO_ANSWER, policy("web", "Egress", {"to": [TO_DNS]}), ""),
        "of other pods": (NO_ANSWER, policy("api", "Egress"), ""),
        "of another namespace": (NO_ANSWER, policy("web", "Egress", namespace="data"), ""),
        "of ingress": (NO_ANSWER, policy("web", "Ingress"), ""),
        "DNS has answered": (UNNAMED, policy("web", "Egress"), ""),
        "another error": ("KeyError: 'x'", policy("web", "Egress"), ""),
    }
)
def test_policies_against_dns(case) -> None:
    check(case)


@cases(
    {
        "egress": (REFUSED, served() | policy("web", "Egress", {"to": [TO_DNS]}), "np does not let it out"),
        "the Service's port": (
            REFUSED,
            served() | policy("db", "Ingress", {"ports": [{"port": 5432}]}),
            "not admit",
        ),
        "the pod's port": (REFUSED, served() | policy("db", "Ingress", {"ports": [{"port": 5433}]}), ""),
        "from another namespace": (
            REFUSED,
            ELSEWHERE | policy("db", "Ingress", {"from": [{"podSelector": {}}]}, namespace="data"),
            "networkpolicy/np of the namespace data does not admit it",
        ),
        "admitted": (REFUSED, served() | policy("db", "Ingress", {"from": [{"podSelector": {}}]}), ""),
        "targetPort": (REFUSED.replace("5432", "5433"), served(), "that is the targetPort of its port 5432"),
        "any port of a headless one": ("connect to db:99: connection refused", served(clusterIP="None"), ""),
        "no endpoints": (REFUSED, {"services": [service("db")]}, "service/db has no ready endpoint"),
        "another server": ("dial tcp 192.0.2.1:5432: i/o timeout", {"services": [service("db")]}, ""),
        "a logger's place": ("ERROR db:42 - connection refused", served(), ""),
        "localhost": (
            "connect ECONNREFUSED 127.0.0.1:5432",
            served(),
            "its own pod; service/db has that port",
        ),
        "localhost, with a proxy": (
            "connect ECONNREFUSED 127.0.0.1:5432",
            served() | {"other": ({}, RUNNING)},
            "",
        ),
        "localhost, its own Service": ("connect ECONNREFUSED 127.0.0.1:5432", served("web"), ""),
        "unnamed": (
            "ConnectionRefusedError: [Errno 111] Connection refused",
            served() | {"c": env(DB_HOST="db", DB_PORT="1234")},
            "has no port 1234; it has 5432" + POSSIBLE,
        ),
    }
)
def test_connections(case) -> None:
    check(case)


@cases(
    {
        "nslookup": (
            "",
            served("mydb") | waiting("until nslookup my-db; do sleep 1; done"),
            "there is service/mydb",
        ),
        "nc": (
            "waiting",
            ELSEWHERE | waiting("while ! nc -z -w 2 $H 80; do :; done", **env(H="db")),
            "namespace data",
        ),
        "pg_isready": (
            "",
            waiting("until pg_isready -h db -p 5432\ndo sleep 1; done"),
            "there is no service/db",
        ),
        "search list": (
            "** server can't find db.cluster.local: NXDOMAIN\nwaiting for db",
            served() | waiting("until nslookup db; do echo waiting for db; done"),
            "",
        ),
        "a wrong port": ("", served() | waiting("until nc -z db 80; do :; done"), "has no port 80"),
        "no DNS": ("", served() | policy("web", "Egress") | waiting("until nslookup db; do :; done"), NO_DNS),
        "it is there": ("", served() | waiting("until nc -z db 5432; do :; done; sleep 99"), ""),
        "until it is gone": ("", waiting("until ! nslookup db; do :; done"), ""),
        "one of two": (
            "",
            served() | waiting("until nslookup x1 || nslookup db; do :; done"),
            "x1" + POSSIBLE,
        ),
        "no loop": ("", waiting("curl http://db/ || true; sleep 99"), ""),
    }
)
def test_init_containers_that_wait(case) -> None:
    check(case)


def test_a_refusal_of_the_api_server() -> None:
    log = (
        'deployments.apps is forbidden: User "system:serviceaccount:default:shop" cannot list resource '
        '"deployments" in API group "apps" at the cluster scope'
    )
    found = explained(log, spec={"serviceAccountName": "shop"})
    assert found.because[0].says.endswith(
        "serviceaccount/shop may not list deployments.apps in the whole cluster"
    )
    assert "--clusterrole=shop-list-deployments --serviceaccount=default:shop" in found.next_steps()[0]
    assert causes(log) == "", "it is about another account"
