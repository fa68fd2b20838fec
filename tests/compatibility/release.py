"""The code of an earlier release, run beside today's with the same installed packages."""

import compileall
import os
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from tests.support.waiting import stretched

ROOT = Path(__file__).resolve().parents[2]
RELEASES = {
    "c7c3ed48a9": "0.1.0",
    "87baeba7a7": "0.1.0",
    "295a40f3": "0.1.0",
    "02a28cc3": "0.2.0",
    "9714a298": "0.3.0",
    "3dbd667e": "0.4.0",
    "3ac05a8e": "0.5.0",
    "4d36fd46": "0.6.0",
    "a7c41522": "0.7.0",
    "e36878bf": "0.8.0",
    "0c35aba11": "0.9.0",
    "76bc71aa5": "0.10.0",
}
"""Every released commit, with its version. What they stored opens."""
FIRST, SECOND, THIRD, *_, LAST = RELEASES
COMMITS = {1: FIRST, 2: "38d42fcd8f", 3: SECOND}
"""The stored format → the release that this repository promises to open. Who changes the
format adds a commit that writes the new one."""
PACKAGES = ("certs", "store", "control_plane", "node", "cluster")
TIMEOUT_S = 240
# The first releases gave up a start after 60 s, which is too soon on a machine that runs other tests.
SLOW_START = (
    "import sys, cluster.up, cluster.cli; cluster.up.START_TIMEOUT_S = 180.0; sys.exit(cluster.cli.main())"
)
# The first releases call os.pidfd_open, which conda-forge's Python lacks. Once it exists, asyncio calls it too.
PIDFD_OPEN = """
import ctypes
import os
def _pidfd_open(pid, flags=0):
    if (opened := ctypes.CDLL(None, use_errno=True).syscall(434, pid, flags)) < 0:
        raise OSError(ctypes.get_errno(), "pidfd_open")
    return opened
os.pidfd_open = _pidfd_open
"""


@dataclass(frozen=True, slots=True)
class Release:
    """`source` holds its code, which writes `format`."""

    source: Path
    format: int

    def balsa(self, home: Path, *words: str) -> str:
        """One command of that release. Its processes import nothing of today's code."""
        environment = {**os.environ, "BALSA_HOME": str(home), "PYTHONPATH": str(self.source)}
        done = subprocess.run(
            [sys.executable, "-c", SLOW_START, *words],
            cwd=self.source,
            env=environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=stretched(TIMEOUT_S),
            check=False,
        )
        if done.returncode:
            raise RuntimeError(f"balsa {' '.join(words)}: {done.stdout}{done.stderr}")
        return done.stdout


def is_known(commit: str) -> bool:
    """Whether git has it here: a source archive has no history, a shallow clone little."""
    asked = ["git", "-C", str(ROOT), "cat-file", "-e", f"{commit}^{{commit}}"]
    return subprocess.run(asked, capture_output=True, check=False).returncode == 0


def unpack(commit: str, directory: Path) -> Path:
    packed = subprocess.run(
        ["git", "-C", str(ROOT), "archive", commit], capture_output=True, check=True
    ).stdout
    subprocess.run(["tar", "-x", "-C", str(directory)], input=packed, check=True)
    return directory


def take(format_: int, directory: Path) -> Release:
    unpack(COMMITS[format_], directory)
    for file in directory.glob("node/**/*.py"):
        if "os.pidfd_open(" in (source := file.read_text()):
            file.write_text(source.replace("\nimport os\n", PIDFD_OPEN, 1))
    for package in PACKAGES:  # or a dozen processes would each do it, at the same time
        compileall.compile_dir(directory / package, quiet=1)
    return Release(directory, format_)
