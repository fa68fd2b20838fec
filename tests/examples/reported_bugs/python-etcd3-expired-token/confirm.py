import os
import subprocess
import time
from pathlib import Path

from tests.examples.reported_bugs.lab import Lab

TOKEN_TTL_S = 10


def shows_bug(lab: Lab) -> bool:
    """The program is idle until its token has expired. None of its next five long polls sees a change."""
    member = lab.start_etcd(flags=[f"--auth-token-ttl={TOKEN_TTL_S}"])
    environment = {**os.environ, "ETCDCTL_ENDPOINTS": member.url}
    subprocess.run(["enable-auth"], env=environment, check=True)

    def sees_a_change() -> bool:
        return subprocess.call([Path(__file__).with_name("smoke.sh")], env=environment) == 0

    lab.start_program()
    lab.await_program()
    assert sees_a_change()
    time.sleep(TOKEN_TTL_S + 5)
    return not any(sees_a_change() for _ in range(5))
