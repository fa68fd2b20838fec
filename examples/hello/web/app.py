"""Greets every visitor."""

import signal
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

GREETING = "Hello from a pod"


class Greeter(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.send_header("Content-Type", "text/plain; charset=utf-8")
        self.end_headers()
        self.wfile.write(f"{GREETING}\n".encode())


signal.signal(signal.SIGTERM, lambda *_: sys.exit())  # a container's first process would ignore it
ThreadingHTTPServer(("", 8080), Greeter).serve_forever()
