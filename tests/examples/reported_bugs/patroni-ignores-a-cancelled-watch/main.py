"""Uses Patroni's etcd layer as its main loop does, without PostgreSQL, and shows the configuration."""

import json
import logging
import os
import threading
import time
from http.server import BaseHTTPRequestHandler, HTTPServer

from patroni.dcs import get_dcs
from patroni.exceptions import DCSError

logging.basicConfig(level=logging.INFO)
hosts = os.environ["ETCD_ENDPOINTS"].replace("http://", "").split(",")
settings = {"scope": "demo", "name": "pg1", "ttl": 20, "loop_wait": 2, "retry_timeout": 6}
dcs = get_dcs({**settings, "etcd3": {"hosts": hosts}})
configuration = {}


def run_cycle():
    global configuration
    cluster = dcs.get_cluster()
    configuration = cluster.config.data if cluster.config else {}
    logging.info("configuration: %s", configuration)
    dcs.touch_member({"state": "running", "role": "replica"})


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(configuration).encode())


run_cycle()
threading.Thread(target=HTTPServer(("127.0.0.1", 8080), Handler).serve_forever, daemon=True).start()
while True:
    time.sleep(settings["loop_wait"])
    try:
        run_cycle()
    except DCSError as error:
        logging.error("etcd is unavailable: %s", error)
