from __future__ import annotations

import json

import pytest

from cluster.saved import objects
from cluster.saved.objects import Place


def stored(**fields):
    return json.dumps({"apiVersion": "v1", "kind": "K", "metadata": {"name": "a"}, **fields}).encode()


def saved(key, **fields):
    found = objects.portable({b"/registry/" + key: stored(**fields)})
    return next(map(json.loads, found.values()), None)


def test_nothing_that_opens_the_cluster_is_saved():
    assert saved(b"secrets/a/t", type=objects.TOKEN, data={"token": "eA=="})["data"] == {}
    assert saved(b"secrets/kube-system/b", type=objects.BOOTSTRAP_TOKEN) is None
    assert saved(b"configmaps/shop/kube-root-ca.crt") is None
    assert saved(b"secrets/a/own", type="Opaque", data={"a": "eA=="})["data"] == {"a": "eA=="}
    assert saved(b"configmaps/shop/kube-root-ca.crt.mine") is not None


def test_pods_start_again_unless_they_have_ended():
    assert saved(b"pods/a/p", status={"phase": "Running", "podIP": "10.244.1.2"})["status"] == {
        "phase": "Pending",
        "conditions": [],
    }
    assert saved(b"pods/a/p", status={"phase": "Succeeded"})["status"] == {"phase": "Succeeded"}


def test_an_encrypted_object_is_refused():
    with pytest.raises(objects.Unreadable, match="secrets/a/b"):
        objects.portable({b"/registry/secrets/a/b": b"k8s:enc:aescbc:v1:key:..."})


def test_images_are_found_in_templates_volumes_and_custom_resources():
    pod = {"containers": [{"image": "a"}], "volumes": [{"image": {"reference": "b"}}]}
    values = {
        b"/registry/deployments/a/d": stored(spec={"template": {"spec": pod}}),
        b"/registry/shop.example/shops/a/s": stored(spec={"image": "c"}),
        b"/registry/configmaps/a/c": stored(data={"image": "no"}),
    }
    assert objects.images(values) == {"a", "b", "c"}


def test_services_move_into_another_range():
    old, new = Place("/a", "10.96.0.0/16", "10.244.0.0/16"), Place("/b", "127.70.0.0/16", "127.134.0.0/16")
    values = {
        objects.SERVICES + b"a/web": stored(spec={"clusterIP": "10.96.3.4", "clusterIPs": ["10.96.3.4"]}),
        objects.SERVICES + b"a/headless": stored(spec={"clusterIP": "None", "clusterIPs": ["None"]}),
        objects.NODES + b"node-1": stored(spec={"podCIDR": "10.244.1.0/24", "providerID": "x"}),
        b"/registry/ipaddresses/10.96.3.4": stored(spec={}),
    }
    assert [json.loads(each)["spec"] for each in objects.moved(values, old, new).values()] == [
        {"clusterIP": "127.70.3.4", "clusterIPs": ["127.70.3.4"]},
        {"clusterIP": "None", "clusterIPs": ["None"]},
        {"providerID": "x"},
    ]
