"""Compile the optional C extension (control_plane/balsa_control_plane/api/native) for a wheel, or in place for a
checkout; and note in a package which commit it was built from.

Without a compiler or Python's headers, and on macOS, the package is built without it, and runs as pure Python.
"""

from __future__ import annotations

import os
import runpy
import shlex
import shutil
import subprocess
import sys
import sysconfig
import tempfile
import zlib
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

FOLDER = Path("control_plane/balsa_control_plane/api/native")
COMMIT = Path("tools/balsa_tools/COMMIT")
BINARY = "_walk.abi3.so"
FLAGS = (
    "-std=c23",
    "-shared",
    "-fPIC",
    "-O2",
    "-s",
    "-Wall",
    "-Wextra",
    "-fvisibility=hidden",
    "-fstack-protector-strong",
)


class NativeHook(BuildHookInterface):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        sources = Path(self.root) / FOLDER
        self._scratch = tempfile.TemporaryDirectory()
        if version != "editable":
            self._note_commit(build_data)
        if self.target_name != "wheel":
            return
        if version != "editable":
            build_data["force_include"][f"{self.root}/docs"] = "balsa_cluster/docs"
        binary = Path(self._scratch.name) / BINARY
        if why := compile_extension(sources, binary):
            self.app.display_warning(f"Balsa will run without its C extension: {why}")
        elif version == "editable":
            # A running cluster has the old one mapped, and an interrupted copy must not take its place.
            Path(shutil.copy(binary, sources / f".{BINARY}")).replace(sources / BINARY)
        else:
            platform = sysconfig.get_platform().replace("-", "_").replace(".", "_")
            build_data.update(pure_python=False, tag=f"cp314-abi3-{platform}")
            build_data["force_include"][str(binary)] = str(Path(*FOLDER.parts[1:], BINARY))

    def _note_commit(self, build_data: dict[str, Any]) -> None:
        if Path(self.root, COMMIT).exists():  # A source archive has its note already.
            return
        find = runpy.run_path(f"{self.root}/{COMMIT.with_name('commit.py')}")["find"]
        (note := Path(self._scratch.name, COMMIT.name)).write_text(find())
        build_data["force_include"][str(note)] = str(COMMIT)

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        self._scratch.cleanup()


def compile_extension(sources: Path, binary: Path) -> str:
    """Return why it could not be compiled, or ""."""
    if os.environ.get("BALSA_PURE_PYTHON"):
        return "BALSA_PURE_PYTHON is set"
    if sys.platform == "darwin":  # it needs other flags and wheel tags; without Xcode, `cc` opens a dialog
        return "it is not built on macOS"
    crc = zlib.crc32(b"".join(each.read_bytes() for each in sorted(sources.glob("*.[ch]"))))
    command = [
        *shlex.split(os.environ.get("CC") or "cc"),
        *FLAGS,
        *shlex.split(os.environ.get("CFLAGS", "")),
        f"-DSOURCES_CRC={crc}UL",
        f"-I{sysconfig.get_path('include')}",
        *map(str, sorted(sources.glob("*.c"))),
        f"-o{binary}",
    ]
    try:
        done = subprocess.run(command, capture_output=True, text=True, check=False)
    except OSError as error:
        return f"{command[0]}: {error.strerror}"
    return (done.stderr.strip() or f"{command[0]} failed") if done.returncode else ""
