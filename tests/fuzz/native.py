"""The tests of the C extension, with the extension built under AddressSanitizer: the first step of `make fuzz`.

The build lies in a temporary directory. This file is also the pytest plugin that loads it.
"""

from __future__ import annotations

import importlib.util
import os
import shlex
import subprocess
import sys
import tempfile
from pathlib import Path

import hatch_build
from balsa_control_plane.api import native

BINARY = "BALSA_TEST_SANITIZED_EXTENSION"
TESTS = [f"tests/control_plane/api/test_{each}.py" for each in ("varint_boundaries", "native", "sharing")]
TESTS += [f"tests/node/ingress/test_{each}.py" for each in ("native", "shortcut")]
# These count Python's own allocator, which is off here, or build and load the extension themselves.
LEFT_OUT = "not nothing_leaks and not is_bounded and not it_compiles and not it_is_left_out"


def main(arguments: list[str]) -> int:
    with tempfile.TemporaryDirectory() as scratch:
        binary = Path(scratch, hatch_build.BINARY)
        os.environ["CFLAGS"] = f"{os.environ.get('CFLAGS', '')} -fsanitize=address -fno-omit-frame-pointer -g"
        hatch_build.FLAGS = tuple(
            each for each in hatch_build.FLAGS if each != "-s"
        )  # reports name their lines
        if why := hatch_build.compile_extension(native.FOLDER, binary):
            print(f"cannot build the C extension with AddressSanitizer: {why}", file=sys.stderr)
            return 1
        variables = {
            BINARY: str(binary),
            "LD_PRELOAD": _runtime(),
            "PYTHONMALLOC": "malloc",  # or small buffers would lie in Python's arenas, unguarded
            "ASAN_OPTIONS": "detect_leaks=0:malloc_context_size=5",  # Python does not free everything at its end
        }
        pytest = ["-m", "pytest", "-p", "tests.fuzz.native", "--capture=sys", "-q", "-k", LEFT_OUT]
        return subprocess.call([sys.executable, *pytest, *(arguments or TESTS)], env=os.environ | variables)


def _runtime() -> str:
    """Find the sanitizer's library, which has to be loaded before all others."""
    compiler = shlex.split(os.environ.get("CC") or "cc")
    return subprocess.check_output([*compiler, "-print-file-name=libasan.so"], text=True).strip()


def pytest_configure() -> None:
    spec = importlib.util.spec_from_file_location(f"{native.__name__}.{native.MODULE}", os.environ[BINARY])
    native.extension, native.why_not = importlib.util.module_from_spec(spec), ""
    spec.loader.exec_module(native.extension)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
