"""How each client's program is built. The toolchains fetch the libraries by name, and keep what they compile."""

from __future__ import annotations

import subprocess
from collections.abc import Callable
from functools import partial
from pathlib import Path

_HERE = Path(__file__).parent
_BUILT = _HERE.parents[2] / "build" / "peers"


def _go() -> list[str]:
    subprocess.run(["go", "build", "-o", _BUILT / "client-go", "."], cwd=_HERE / "go", check=True)
    return [str(_BUILT / "client-go")]


def _java(name: str) -> list[str]:
    listing = _BUILT / f"{name}.classpath"
    maven = ["mvn", "--quiet", f"-P{name}", "dependency:build-classpath", f"-Dmdep.outputFile={listing}"]
    subprocess.run(maven, cwd=_HERE / "java", check=True)
    return [
        "java",
        "-XX:TieredStopAtLevel=1",
        "-cp",
        listing.read_text(),
        str(_HERE / "java" / f"{name}.java"),
    ]


def _rust() -> list[str]:
    subprocess.run(
        ["cargo", "build", "--quiet", f"--target-dir={_BUILT}/rust"], cwd=_HERE / "rust", check=True
    )
    return [str(_BUILT / "rust/debug/clients")]


BUILDS: dict[str, Callable[[], list[str]]] = {
    "client-go": _go,
    "fabric8": partial(_java, "Fabric8"),
    "client-java": partial(_java, "Official"),
    "kube-rs": _rust,
}
"""Each builds a program, and returns its command."""
