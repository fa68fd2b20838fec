"""Every field of the row of each kind."""

import pytest

from balsa_tools.dashboard import rows
from tests.tools.why.build import condition

READY = condition("Ready")
SIDECARS = [
    {"name": name, "restartPolicy": policy}
    for name, policy in zip("abc", ("Always", "Never", ""), strict=True)
]
CASES = {
    "a pod": (
        "pods",
        {
            "spec": {"containers": [{"name": "c"}], "initContainers": SIDECARS, "nodeName": "n"},
            "status": {"phase": "Pending", "podIP": "10.0.0.1"},
        },
        {
            "state": "Pending",
            "tone": "busy",
            "ready": 0,
            "of": 2,
            "restarts": 0,
            "node": "n",
            "ip": "10.0.0.1",
        },
    ),
    "a node": (
        "nodes",
        {
            "status": {
                "conditions": [READY],
                "allocatable": {"cpu": "500m", "memory": "1Ki", "pods": "9"},
                "nodeInfo": {"kubeletVersion": "v1"},
            }
        },
        {
            "state": "Ready",
            "tone": "ok",
            "cpu": "500m",
            "memory": "1Ki",
            "pods": "9",
            "allocatable": {"cpu": 0.5, "memory": 1024.0},
            "version": "v1",
        },
    ),
    "a cordoned node": (
        "nodes",
        {"spec": {"unschedulable": True}, "status": {"conditions": [READY]}},
        {"state": "Ready, SchedulingDisabled", "tone": "busy"},
    ),
    "a node under pressure": (
        "nodes",
        {"status": {"conditions": [READY, condition("PIDPressure")]}},
        {"state": "Ready, PIDPressure", "tone": "bad"},
    ),
    "a new node": ("nodes", {}, {"state": "NotReady", "tone": "bad"}),
    "a namespace": ("namespaces", {"status": {"phase": "Active"}}, {"state": "Active", "tone": "ok"}),
    "a deleted namespace": (
        "namespaces",
        {"status": {"phase": "Terminating"}},
        {"state": "Terminating", "tone": "busy"},
    ),
    "a new deployment": ("deployments", {}, {"state": "0 of 1 ready", "tone": "busy", "ready": 0, "of": 1}),
    "a ready deployment": (
        "deployments",
        {"status": {"readyReplicas": 1}},
        {"state": "1 of 1 ready", "tone": "ok", "ready": 1, "of": 1},
    ),
    "a shrinking deployment": (
        "deployments",
        {"spec": {"replicas": 2}, "status": {"readyReplicas": 3}},
        {"state": "3 of 2 ready", "tone": "ok", "ready": 3, "of": 2},
    ),
    "an idle daemon set": (
        "daemonsets",
        {"status": {"desiredNumberScheduled": 0}},
        {"state": "scaled to 0", "tone": "done", "ready": 0, "of": 0},
    ),
    "a failed job": (
        "jobs",
        {"status": {"conditions": [condition("Failed")]}},
        {"state": "Failed", "tone": "bad"},
    ),
    "a cron job": ("cronjobs", {"spec": {"schedule": "@daily"}}, {"state": "@daily", "tone": "ok"}),
    "a suspended cron job": ("cronjobs", {"spec": {"suspend": True}}, {"state": "suspended", "tone": "done"}),
    "a service": (
        "services",
        {
            "spec": {"clusterIP": "10.1.0.1", "selector": {"a": "b"}, "ports": [{"port": 80}]},
            "status": {"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}, {"hostname": "h"}, {}]}},
        },
        {
            "ip": "10.1.0.1",
            "outside": ["192.0.2.1", "h", ""],
            "selects": True,
            "ports": [{"name": "", "port": 80, "target": None, "protocol": "TCP", "nodePort": None}],
        },
    ),
    "an external name": ("services", {"spec": {"externalName": "h"}}, {"ip": "h", "selects": False}),
    "endpoints": (
        "endpointslices",
        {
            "endpoints": [
                {"addresses": ["a", "b"], "targetRef": {"uid": "u"}, "conditions": {"ready": False}},
                {"conditions": {"ready": True}},
                {},
            ],
            "ports": [{"name": "http"}, {}],
        },
        {
            "ports": ["http", ""],
            "points": [
                {"ip": "a", "pod": "u", "ready": False},
                {"ip": "", "pod": "", "ready": True},
                {"ip": "", "pod": "", "ready": True},
            ],
        },
    ),
    "a warning": (
        "events",
        {
            "type": "Warning",
            "involvedObject": {"kind": "Pod"},
            "message": " m ",
            "count": 3,
            "source": {"component": "c", "host": "h"},
        },
        {
            "by": "c",
            "about": {"kind": "Pod", "ns": "", "name": "", "uid": ""},
            "tone": "bad",
            "message": "m",
            "count": 3,
            "host": "h",
        },
    ),
    "a series": (
        "events",
        {"type": "Normal", "series": {"count": 4}, "reportingComponent": "r"},
        {"by": "r", "about": {"kind": "", "ns": "", "name": "", "uid": ""}, "tone": "ok", "count": 4},
    ),
    "a single event": (
        "events",
        {},
        {"about": {"kind": "", "ns": "", "name": "", "uid": ""}, "tone": "ok", "count": 1},
    ),
}


@pytest.mark.parametrize(("kind", "obj", "expected"), CASES.values(), ids=list(CASES))
def test_the_fields_that_are_not_empty(kind, obj, expected):
    shown = rows.row(kind, {"metadata": {}} | obj)
    assert {key: value for key, value in shown.items() if value or value == 0} == expected


def test_the_last_writer_and_the_owner():
    writers = [{"manager": "b", "time": "2"}, {"manager": "c", "time": "3"}, {"manager": "a"}]
    owners = [{"uid": "u", "controller": True}]
    shown = rows.row("namespaces", {"metadata": {"managedFields": writers, "ownerReferences": owners}})
    assert (shown["by"], shown["owner"]) == ("c", "u")
