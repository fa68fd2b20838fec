"""Times the commands of `balsa` as whole processes, in the order of the tables."""

import os
import re
import resource
import shlex
import subprocess
import sys
import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

UP = "up -f {project}"
ON_RUNNING = (
    *("--help", "completion bash", "env", "kubeconfig", "status", "ls", "doctor", "net true", "cloud ls"),
    *("up -f {project} --dry-run", "up -f {project} --wait 5m"),
    *("why", "why deployment/app-0", "why service/app-0"),
    *("logs", "logs store", "logs deployment/app-0", "logs -A --since 1h"),
    *("store put /one 1", "store get /one", "store get /app/ --prefix", "store del /one"),
    *("store lease grant 600", "store lease list", "store lock /mutex true"),
    *("store clients", "store watches", "store locks", "store requests", "store requests /app/0"),
    *("store history /hot", "store history /app/0", "store history /app/ --prefix"),
    *("store status", "store member list", "store endpoint status", "store endpoint health"),
    *("store alarm list", "store certs m1=127.0.0.1"),
    *("store snapshot save backup.db", "store snapshot status backup.db"),
    "store snapshot restore backup.db --data-dir restored",
    *("history", "history -A", "history configmap/hot", "history deployment/app-0", "history key//hot"),
    *("at rev:{revision} true", "at rev:{revision} {balsa} why", "revert configmap/hot --to rev:{revision}"),
    *(
        "snapshot",
        "restore",
        "open default true",
        "open backup.db true",
        "export exported",
        "save saved.balsa",
    ),
    *("image set bench/one:1 true", "image ls", "image rm bench/one:1", "image prune", "envtest"),
    *("pause scheduler-1", "resume scheduler-1", "kill scheduler-1"),
    *("down", "up", "down --now"),
)
ON_OTHER_CLUSTERS = (
    *("run -- true", "run --from saved.balsa -- true"),
    *("kind create cluster", "kind get clusters", "kind get nodes", "kind delete cluster"),
)
_TIMEOUT_S = 300.0


class Wait(NamedTuple):
    elapsed_s: float
    cpu_s: float | None = None  # This is the time of the command itself, without that of the cluster.
    failure: str | None = None


def is_selected(row: str) -> bool:
    return re.search(os.environ.get("BENCH_ROWS", ""), row) is not None


@dataclass(frozen=True)
class Shell:
    """A user's working directory and variables. The directory is also the user's home."""

    directory: Path
    variables: Mapping[str, str]

    @property
    def environment(self) -> dict[str, str]:
        own = ("XDG_", "KUBECONFIG", "BALSA_HOME", "BALSA_NAME", "ETCDCTL_")
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(own)}
        return {**inherited, "HOME": str(self.directory), **self.variables}

    def time(self, command: list[str]) -> Wait:
        before_s = _cpu_of_children_s()
        began_s = time.monotonic()
        done = subprocess.run(
            command,
            cwd=self.directory,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=_TIMEOUT_S,
            check=False,
        )
        elapsed_s = time.monotonic() - began_s
        last_line = (done.stderr or done.stdout).strip().rpartition("\n")[2]
        failure = f"exit status {done.returncode}: {last_line}" if done.returncode else None
        return Wait(elapsed_s, _cpu_of_children_s() - before_s, failure)


def program() -> str:
    return str(Path(sys.executable).with_name("balsa"))


def measure(shell: Shell, lines: Iterable[str], **values: object) -> dict[str, Wait]:
    """Run each line as the arguments of `balsa`, with `values` in place of the names in braces."""
    quoted = {name: shlex.quote(str(value)) for name, value in {**values, "balsa": program()}.items()}
    return {f"balsa {line}": shell.time([program(), *shlex.split(line.format_map(quoted))]) for line in lines}


def _cpu_of_children_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime
