"""A minimal client of etcd's JSON gateway. It repeats nothing, and every failure raises OSError."""

import base64
import http.client
import json
import os
import urllib.request

ENDPOINT = os.environ.get("ETCDCTL_ENDPOINTS", "http://127.0.0.1:2379").split(",")[0]
_opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def stream(path, body, timeout_s=None):
    """Send a request, and yield each message of the answer."""
    try:
        with _opener.open(f"{ENDPOINT}/v3/{path}", json.dumps(body).encode(), timeout_s) as response:
            for line in response:
                message = json.loads(line)
                yield message.get("result", message)
    except (http.client.HTTPException, ValueError) as error:
        raise OSError(f"the answer was cut off: {error}") from error


def call(path, body):
    for message in stream(path, body, timeout_s=2):
        return message
    raise OSError("there was no answer")


def encode(text):
    return base64.b64encode(text.encode()).decode()


def decode(data):
    return base64.b64decode(data).decode()


def below(prefix):
    return {"key": encode(prefix), "range_end": encode(prefix[:-1] + chr(ord(prefix[-1]) + 1))}


def get(key, serializable=False):
    """Return a key's value and the revision of its last change, or None and 0."""
    for entry in call("kv/range", {"key": encode(key), "serializable": serializable}).get("kvs", []):
        return decode(entry.get("value", "")), int(entry["mod_revision"])
    return None, 0


def list_keys(prefix):
    """Return the keys below a prefix with their values, and the revision of the list."""
    answer = call("kv/range", below(prefix))
    values = {decode(entry["key"]): decode(entry.get("value", "")) for entry in answer.get("kvs", [])}
    return values, int(answer["header"]["revision"])


def put(values, unchanged=None, lease=0):
    """Write keys in one transaction, if each key in `unchanged` still has that revision. 0 means "does not exist".

    Return the revision of the write, or 0 if a key has changed.
    """
    compare = [
        {"key": encode(key), "target": "MOD", "result": "EQUAL", "mod_revision": revision}
        for key, revision in (unchanged or {}).items()
    ]
    success = [
        {"request_put": {"key": encode(key), "value": encode(value), "lease": lease}}
        for key, value in values.items()
    ]
    answer = call("kv/txn", {"compare": compare, "success": success})
    return int(answer["header"]["revision"]) if answer.get("succeeded") else 0


def watch(prefix, start_revision=0):
    return stream("watch", {"create_request": {**below(prefix), "start_revision": start_revision}})


def grant(ttl_s):
    return int(call("lease/grant", {"TTL": ttl_s})["ID"])


def renew(lease):
    """Renew a lease, and tell whether it still exists."""
    return int(call("lease/keepalive", {"ID": lease}).get("TTL", 0)) > 0
