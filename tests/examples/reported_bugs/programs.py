"""Builds each entry's program into a cache that all checkouts share. The toolchains fetch the libraries by name.

The program is `main.go`, `Main.java`, `main.js` or `main.py`. A build is named after its source and libraries.
"""

import fcntl
import hashlib
import os
import shlex
import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

from tests.examples.reported_bugs.entries import HERE, Entry
from tests.peers import go_programs

CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "balsa-reported-bugs"
# Old releases of the libraries do not run on the newest Python.
PYTHON = "/usr/bin/python3"


def build(entry: Entry, release: str) -> Path:
    """Return the script that starts the program on this release. Raises CalledProcessError."""
    file_name, install = _LANGUAGES[entry.language]
    source = HERE / (entry.program_of or entry.name) / file_name
    dependencies = [dependency.replace("{release}", release) for dependency in entry.dependencies]
    digest = hashlib.sha256(source.read_bytes() + repr(dependencies).encode()).hexdigest()
    folder = CACHE / f"{source.parent.name}-{release}-{digest[:12]}"
    script = folder / "start"
    folder.mkdir(parents=True, exist_ok=True)
    with (folder / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not os.access(script, os.X_OK):
            shutil.copy(source, folder)
            script.write_text(f'#!/bin/sh\nexec {shlex.join(install(folder, dependencies))} "$@"\n')
            script.chmod(0o755)
    return script


def link_etcd(folder: Path) -> None:
    """Compile `etcd` and `etcdctl` 3.7 if necessary, and put them into the folder."""
    folder.mkdir(parents=True, exist_ok=True)
    for name in ("etcd", "etcdctl"):
        (folder / name).symlink_to(go_programs.built(name))


def _run(folder: Path, *command: str) -> None:
    subprocess.run(
        ["nice", *command],
        cwd=folder,
        check=True,
        text=True,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
    )


def _go(folder: Path, dependencies: list[str]) -> list[str]:
    (folder / "go.mod").write_text("module program\n\ngo 1.27\n")
    _run(folder, "go", "get", *dependencies)
    _run(folder, "go", "build", "-mod=mod", "-buildvcs=false", "-ldflags=-s", "-o", "program", ".")
    return [str(folder / "program")]


def _java(folder: Path, dependencies: list[str]) -> list[str]:
    coordinates = "<groupId>{}</groupId><artifactId>{}</artifactId><version>{}</version>"
    listed = "".join(
        f"<dependency>{coordinates.format(*name.split(':'))}</dependency>" for name in dependencies
    )
    (folder / "pom.xml").write_text(
        f"<project><modelVersion>4.0.0</modelVersion>{coordinates.format('gallery', 'program', 1)}"
        f"<dependencies>{listed}</dependencies></project>"
    )
    _run(
        folder,
        "mvn",
        "--quiet",
        "--batch-mode",
        "dependency:copy-dependencies",
        "-DoutputDirectory=libraries",
    )
    _run(folder, "javac", "-proc:none", "-cp", "libraries/*", "Main.java")
    return [
        "java",
        "-XX:TieredStopAtLevel=1",
        "-XX:+UseSerialGC",
        "-cp",
        f"{folder}:{folder}/libraries/*",
        "Main",
    ]


def _node(folder: Path, dependencies: list[str]) -> list[str]:
    (folder / "package.json").write_text("{}")
    _run(folder, "npm", "install", "--ignore-scripts", "--no-audit", *dependencies)
    return ["node", str(folder / "main.js")]


def _python(folder: Path, dependencies: list[str]) -> list[str]:
    pip = [sys.executable, "-m", "pip", "--python", PYTHON]
    _run(folder, *pip, "install", "--upgrade", "--target=libraries", *dependencies)
    return ["env", f"PYTHONPATH={folder}/libraries", PYTHON, "-u", str(folder / "main.py")]


_LANGUAGES: dict[str, tuple[str, Callable[[Path, list[str]], list[str]]]] = {
    "go": ("main.go", _go),
    "java": ("Main.java", _java),
    "node": ("main.js", _node),
    "python": ("main.py", _python),
}
