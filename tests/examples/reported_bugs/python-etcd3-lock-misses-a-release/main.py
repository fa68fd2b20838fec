"""Serves /job, which does some work under python-etcd3's lock."""

import os
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlsplit

import etcd3

url = urlsplit(os.environ["ETCD_ENDPOINTS"])
client = etcd3.client(url.hostname, url.port, timeout=10)


def run_job():
    lock = client.lock("job", ttl=10)
    if not lock.acquire(timeout=None):
        raise TimeoutError("the lock is taken")
    try:
        time.sleep(0.5)
    finally:
        lock.release()


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path == "/job":
            run_job()
        self.send_response(200)
        self.end_headers()


ThreadingHTTPServer(("127.0.0.1", 8080 + int(os.environ.get("BALSA_REPLICA", "1"))), Handler).serve_forever()
