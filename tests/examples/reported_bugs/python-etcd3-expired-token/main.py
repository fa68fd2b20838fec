"""Logs in with python-etcd3, and serves long polls: /next answers with the next value of a key."""

import os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlsplit

import etcd3

url = urlsplit(os.environ["ETCD_ENDPOINTS"])


def log_in():
    client = etcd3.client(url.hostname, url.port, timeout=5, user="root", password="secret")
    # Current gRPC refuses call credentials without TLS. The library also sends its token as metadata.
    client.watcher._credentials = None
    return client


def next_value():
    global client
    try:
        return client.watch_once("/config/greeting", timeout=3).value
    except etcd3.exceptions.WatchTimedOut:
        return b""  # Nothing has changed.
    except Exception:
        client = log_in()
        raise


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        body = next_value() if self.path == "/next" else b""
        self.send_response(200)
        self.end_headers()
        self.wfile.write(body)


client = log_in()
ThreadingHTTPServer(("127.0.0.1", 8080), Handler).serve_forever()
