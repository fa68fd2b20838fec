"""A minimal client of etcd's JSON gateway. It repeats nothing, and every failure raises OSError.

After a failure, the next request goes to the next member.
"""

import base64
import http.client
import json
import os
import urllib.request

ENDPOINTS = os.environ.get("ETCDCTL_ENDPOINTS", "http://127.0.0.1:2379").split(",")
_opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
_current = 0


def stream(path, body, timeout_s=None):
    """Send a request, and yield each message of the answer."""
    global _current
    used = _current
    try:
        with _opener.open(f"{ENDPOINTS[used]}/v3/{path}", json.dumps(body).encode(), timeout_s) as response:
            for line in response:
                message = json.loads(line)
                if "error" in message:
                    raise OSError(message["error"])
                yield message.get("result", message)
    except (OSError, http.client.HTTPException, ValueError) as error:
        _current = (used + 1) % len(ENDPOINTS)
        raise OSError(f"{ENDPOINTS[used]}: {error}") from error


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


def delete(key, revision):
    """Delete a key if it still has this revision."""
    compare = {"key": encode(key), "target": "MOD", "result": "EQUAL", "mod_revision": revision}
    call("kv/txn", {"compare": [compare], "success": [{"request_delete_range": {"key": encode(key)}}]})


def watch(prefix, start_revision=0, timeout_s=None):
    request = {"create_request": {**below(prefix), "start_revision": start_revision}}
    return stream("watch", request, timeout_s)


def grant(ttl_s):
    return int(call("lease/grant", {"TTL": ttl_s})["ID"])


def renew(lease):
    """Renew a lease, and tell whether it still exists."""
    return int(call("lease/keepalive", {"ID": lease}).get("TTL", 0)) > 0
