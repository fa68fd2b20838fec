"""The requests of each workload of `plan.WORKLOADS`: store.py, api.py, and pods.py for those that wait for a pod.

watching.py is what the two watch workloads share, and api_stream.py reads the API's events.
ycsb.py has YCSB's workloads, and popularity.py draws keys at random.
"""

from __future__ import annotations

from typing import Any

from balsa_tools.bench import objects
from balsa_tools.bench.generator import Load
from balsa_tools.bench.key_space import KeySpace
from balsa_tools.bench.loads import api, pods, store, ycsb
from balsa_tools.bench.namespace import Namespace
from balsa_tools.bench.plan import JSON, YCSB_PERCENTAGES, Step

OF_STORE: dict[str, type[store.StoreLoad[Any]]] = {
    "store-put": store.Put,
    "store-range": store.Range,
    "store-mix": store.Mix,
    "store-txn": store.Txn,
    "store-watch": store.Watch,
    "store-lease": store.Lease,
    "store-cas": store.CompareAndSwap,
    "store-renew": store.Renew,
    **dict.fromkeys(YCSB_PERCENTAGES, ycsb.Ycsb),
}
OF_GATEWAY: dict[str, type[store.StoreLoad[Any]]] = {
    "store-put": store.JsonPut,
    "store-range": store.JsonRange,
}
OF_API: dict[str, type[api.ApiLoad]] = {
    "api-create": api.Create,
    "api-get": api.Get,
    "api-list": api.List,
    "api-patch": api.Patch,
    "api-apply": api.Apply,
    "api-watch": api.Watch,
}


def of(step: Step, place: KeySpace | Namespace, image: str = objects.PAUSE_IMAGE) -> Load[Any]:
    """Return the object that sends the requests of a benchmark step's workload. It writes only inside
    `place`, a key prefix or a namespace."""
    if isinstance(place, KeySpace):
        return (OF_GATEWAY if step.encoding == JSON else OF_STORE)[step.workload](place, step)
    if step.workload == "scheduling":
        return pods.Scheduling(place)
    return pods.PodStart(place, image) if step.workload == "pod-start" else OF_API[step.workload](place, step)
