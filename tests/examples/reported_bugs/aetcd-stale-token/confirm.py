import os
import subprocess
import time

from tests.examples.reported_bugs.lab import Lab

TOKEN_TTL_S = 10


def shows_bug(lab: Lab) -> bool:
    """The program is idle until its token has expired. None of its later reads succeeds."""
    member = lab.start_etcd(flags=[f"--auth-token-ttl={TOKEN_TTL_S}"])
    subprocess.run(["enable-auth"], env={**os.environ, "ETCDCTL_ENDPOINTS": member.url}, check=True)
    os.environ["ETCDCTL_USER"] = "root:secret"
    lab.start_program()
    lab.await_program()
    assert lab.delivers("/config/greeting")
    time.sleep(TOKEN_TTL_S + 5)
    return not lab.delivers("/config/greeting") and "invalid auth token" in lab.output()
