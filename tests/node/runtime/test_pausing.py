"""Pausing a pod, whose shim is this process."""

import json
import os
import subprocess

from balsa_node.runtime import pausing
from balsa_node.runtime.process.shim_client import ShimClient


def test_only_processes_below_the_shim_are_paused_and_resumed(tmp_path, monkeypatch):
    monkeypatch.setattr(ShimClient, "pid", lambda _: os.getpid())
    sandbox = tmp_path / "runtime/sandboxes/1"
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process:
        try:
            for name, pid in (("live", process.pid), ("stale", 2**22 + 1)):
                (sandbox / "containers" / name).mkdir(parents=True)
                (sandbox / "containers" / name / "status.json").write_text(
                    json.dumps({"state": "running", "pid": pid})
                )
            (sandbox / "sandbox.json").write_text(json.dumps({"config": {"namespace": "a", "name": "web"}}))
            assert (pausing.running(tmp_path), pausing._processes(sandbox)) == ({"a/web"}, {process.pid})
            pausing.pause_only(tmp_path, ["a/web"])
            assert os.WIFSTOPPED(os.waitpid(process.pid, os.WUNTRACED)[1])
            pausing.pause_only(tmp_path, ["a/other"])
            assert os.WIFCONTINUED(os.waitpid(process.pid, os.WCONTINUED)[1])
        finally:
            process.kill()
