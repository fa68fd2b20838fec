"""Use the service once, as a smoke test would. Balsa runs this again and again."""

import sys
import time
import urllib.request

import etcd
from server import PORT


def ask(path, body=None):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://127.0.0.1:{PORT}{path}", body and body.encode(), timeout=10) as response:
        return response.read().decode()


stamp = str(time.time_ns())
etcd.put({"/settings/greeting": stamp})

for _ in range(3):
    ask("/orders", "one")

if ask("/name", stamp) != stamp:
    sys.exit("the new name was not returned")

deadline_s = time.monotonic() + 2
while ask("/settings/greeting") != stamp:
    if time.monotonic() > deadline_s:
        sys.exit("the new setting has not arrived")
    time.sleep(0.02)
