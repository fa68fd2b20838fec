"""Build the machine's second disk, its /opt: the checkout's wheel in a virtual environment, kubectl, and guest/.

The wheel is installed from the host, since pip needs a network and would take many minutes under emulation. Its
dependencies are cached until pyproject.toml names others.
"""

from __future__ import annotations

import hashlib
import platform
import shutil
import sys
import tempfile
import tomllib
from importlib import metadata
from pathlib import Path

from tests.machines.debian import call

CHECKOUT = Path(__file__).parents[2]
PYTHON = "3.11"  # Debian 12's
GLIBC_MINORS = range(17, 37)
MACHINES = {"amd64": "x86_64", "arm64": "aarch64"}
DISK_SIZE = "1G"
WITHOUT_WHEEL = "pysyncobj"  # pure Python, but pip builds nothing when it installs for another machine
PIP = (sys.executable, "-m", "pip")


def build(arch: str, work: Path, cache: Path) -> Path:
    root, disk = work / "opt", work / "payload.img"
    packages = root / f"venv/lib/python{PYTHON}/site-packages"
    shutil.copytree(Path(__file__).with_name("guest"), root / "guest")
    pure = [] if MACHINES[arch] == platform.machine() else ["BALSA_PURE_PYTHON=1"]
    hatchling = ("env", *pure, sys.executable, "-m", "hatchling")
    call(*hatchling, "build", "--target=wheel", f"--directory={work}", cwd=CHECKOUT)
    (wheel,) = work.glob("*.whl")
    _install(arch, packages, "--no-deps", wheel)
    call("cp", "--archive", f"{_dependencies(arch, cache)}/.", packages)
    _make_venv(root / "venv", packages)
    if arch == "amd64":
        shutil.copy(_kubectl(), root / "venv/bin/kubectl")
    call("chmod", "-R", "a+rX", root)
    call("mkfs.ext4", "-q", "-d", root, disk, DISK_SIZE)
    shutil.rmtree(root)
    print(f"installed {wheel.name} for {arch}", flush=True)
    return disk


def _dependencies(arch: str, cache: Path) -> Path:
    wanted = tomllib.loads((CHECKOUT / "pyproject.toml").read_text())["project"]["dependencies"]
    key = hashlib.sha256(repr((wanted, sys.version_info[:2])).encode()).hexdigest()[:12]
    finished = cache / f"packages-{arch}-{key}"
    if not finished.exists():
        with tempfile.TemporaryDirectory(dir=cache) as work:
            pinned = f"{WITHOUT_WHEEL}=={metadata.version(WITHOUT_WHEEL)}"
            call(*PIP, "wheel", "--use-pep517", "--no-deps", f"--wheel-dir={work}", pinned)
            _install(arch, Path(work, "packages"), f"--find-links={work}", *wanted)
            Path(work, "packages").rename(finished)
    return finished


def _install(arch: str, target: Path, *arguments: str | Path) -> None:
    tags = ["linux", "manylinux2014", *(f"manylinux_2_{each}" for each in GLIBC_MINORS)]
    platforms = [f"--platform={tag}_{MACHINES[arch]}" for tag in tags]
    options = [f"--target={target}", f"--python-version={PYTHON}", "--only-binary=:all:", *platforms]
    call(*PIP, "install", *options, *arguments)


def _make_venv(venv: Path, packages: Path) -> None:
    (venv / "pyvenv.cfg").write_text("home = /usr/bin\n")
    (venv / "bin").mkdir()
    (venv / "bin/python").symlink_to(f"/usr/bin/python{PYTHON}")
    script = (packages / "bin/balsa").read_text()
    (venv / "bin/balsa").write_text("#!/opt/venv/bin/python\n" + script.partition("\n")[2])
    (venv / "bin/balsa").chmod(0o755)
    if sys.version.startswith(f"{PYTHON}."):  # else pip's bytecode is of no use, and the machine compiles
        (venv / "compiled").touch()


def _kubectl() -> str:
    found = shutil.which("kubectl")
    if found is None:
        raise SystemExit("kubectl is not on the PATH")
    return found
