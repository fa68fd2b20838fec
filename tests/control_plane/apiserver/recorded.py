"""Requests with kube-apiserver's answers, from recorded_answers.yaml, whose first lines explain a row."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

import yaml

from tests.control_plane.apiserver.preparation import Answer, Object
from tests.control_plane.fakeapi.merging import merge

_LOADER = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
_SAMPLES = yaml.load((Path(__file__).parents[2] / "peers/api/kinds.yaml").read_text(), _LOADER)["kinds"]
_TABLE = yaml.load(Path(__file__).with_name("recorded_answers.yaml").read_text(), _LOADER)
_TYPES = {"merge": "application/merge-patch+json", "apply": "application/apply-patch+yaml"}
_NAMESPACE = "recorded"

ROWS = {
    f"{kind} {index}": row | {"kind": kind} for kind, rows in _TABLE.items() for index, row in enumerate(rows)
}


def prepare(api: Any) -> None:
    api.create("/api/v1/namespaces", {"metadata": {"name": _NAMESPACE}})
    account = {"metadata": {"name": "default"}, "automountServiceAccountToken": False}
    api.create(f"/api/v1/namespaces/{_NAMESPACE}/serviceaccounts", account)


def replay(api: Any, row: Object) -> list[str]:
    """Make the requests of a row, and return what the last answer says."""
    version, _, kind = row["kind"].partition(" ")
    collection = _collection(api, version, kind)
    if "list" in row:
        return _summary(api.request("GET", f"{collection}?{row['list']}"), "")
    typed = {"apiVersion": version, "kind": kind, "metadata": {"name": "sample"}}
    obj = merge(merge(typed, _SAMPLES[row["kind"]]["object"], False), row.get("with", {}), False)
    obj = json.loads(
        json.dumps(obj).replace("$NAME", _NAMESPACE).replace("$DIGIT", "9").replace("$64", "x" * 64)
    )
    if not (verb := next((each for each in _TYPES if each in row), None)):
        return _summary(
            api.request("POST", f"{collection}?dryRun=All&fieldManager=m", obj), row.get("look", "")
        )
    path = f"{collection}/{api.create(collection, obj)['metadata']['name']}"
    try:
        target, headers = f"{path}/{row.get('via', '')}".rstrip("/"), {"Content-Type": _TYPES[verb]}
        base = typed if verb == "apply" else {}
        if "first" in row:
            assert (
                api.request("PATCH", f"{target}?fieldManager=m", base | row["first"], headers).status == 200
            )
        answer = api.request("PATCH", f"{target}?fieldManager=m&dryRun=All", base | row[verb], headers)
        return _summary(answer, row.get("look", ""))
    finally:
        api.request("DELETE", f"{path}?propagationPolicy=Background")
        api.request("PATCH", path, {"metadata": {"finalizers": None}}, {"Content-Type": _TYPES["merge"]})


def _collection(api: Any, version: str, kind: str) -> str:
    root = "/api/v1" if version == "v1" else f"/apis/{version}"
    resource = next(
        each for each in api.get(root)["resources"] if each["kind"] == kind and "/" not in each["name"]
    )
    return f"{root}{f'/namespaces/{_NAMESPACE}' if resource['namespaced'] else ''}/{resource['name']}"


def _summary(answer: Answer, look: str) -> list[str]:
    body = answer.body
    if answer.status == 422:
        return sorted({f"{each['field']}: {each['message']}" for each in body["details"]["causes"]})
    if answer.status >= 300:
        return [f"{answer.status} {body['message']}"]
    for step in look.split(".") if look else ():
        body = body[int(step)] if isinstance(body, list) else body.get(step)
    return [f"shows {json.dumps(body, sort_keys=True)}" if look else "accepted", *answer.warnings]


def agree(found: list[str], recorded: list[str]) -> bool:
    """Tell whether the lines are the recorded ones, in which `…` stands for anything."""
    patterns = [".*".join(map(re.escape, each.split("…"))) for each in recorded]
    fits = [[bool(re.fullmatch(pattern, line, re.DOTALL)) for pattern in patterns] for line in found]
    return bool(found) and all(map(any, fits)) and all(map(any, zip(*fits, strict=True)))
