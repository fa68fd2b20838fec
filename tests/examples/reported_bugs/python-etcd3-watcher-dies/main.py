"""Follows a setting with python-etcd3, and shows it over HTTP. It starts over whenever the watch ends or fails."""

import os
import threading
import time
import traceback
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlsplit

import etcd3

KEY = "/config/greeting"
url = urlsplit(os.environ["ETCD_ENDPOINTS"])
client = etcd3.client(url.hostname, url.port, timeout=5)
settings = {}
loaded = threading.Event()


def follow():
    events, cancel = client.watch(KEY)
    try:
        settings[KEY] = client.get(KEY)[0] or b""
        loaded.set()
        for event in events:
            settings[KEY] = event.value
    finally:
        cancel()


def keep_following():
    while True:
        try:
            follow()
        except Exception:
            traceback.print_exc()
        time.sleep(1)


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(settings[KEY])


threading.Thread(target=keep_following, daemon=True).start()
loaded.wait()
ThreadingHTTPServer(("127.0.0.1", 8080), Handler).serve_forever()
