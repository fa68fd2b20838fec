"""Follows a prefix with etcd3-py's Watcher, which retries by itself, and shows the latest values."""

import collections.abc
import os
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.parse import urlsplit

collections.Hashable = collections.abc.Hashable  # The library predates Python 3.10.
from etcd3 import Client  # noqa: E402


class CurrentClient(Client):
    """0.1.5 knows only the path /v3alpha, which etcd has dropped."""

    def _url(self, *args, **kwargs):
        return super()._url(*args, **kwargs).replace("/v3alpha", "/v3")


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(repr(values).encode())


values = {}
url = urlsplit(os.environ["ETCD_ENDPOINTS"])
watcher = CurrentClient(url.hostname, url.port).Watcher(key="/config/", prefix=True, max_retries=100)
watcher.onEvent(lambda event: values.update({event.key: event.value}))
threading.Thread(target=HTTPServer(("127.0.0.1", 8080), Handler).serve_forever, daemon=True).start()
watcher.run()  # If the watcher gives up, its exception ends the program.
