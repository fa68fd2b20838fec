"""The HTTP server of the service."""

import os
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

PORT = int(os.environ.get("PORT", "8750"))


def run(count_order, rename, settings, *background):
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            self.answer(settings.get(self.path))

        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"])).decode()
            self.answer(rename(body) if self.path == "/name" else count_order())

        def answer(self, text):
            self.send_response(200)
            self.end_headers()
            self.wfile.write((text or "").encode())

    for work in background:
        threading.Thread(target=work, daemon=True).start()
    ThreadingHTTPServer(("127.0.0.1", PORT), Handler).serve_forever()
