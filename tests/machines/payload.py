"""Build the machine's /opt: the checkout's wheel in a virtual environment, kubectl, the example shop, and guest/.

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

from tests.machines import arm, debian
from tests.machines.debian import Base, call

CHECKOUT = Path(__file__).parents[2]
PYTHONS = {"amd64": debian.PYTHON, "arm64": arm.PYTHON}
GLIBC_MINORS = range(17, 37)
MACHINES = {"amd64": "x86_64", "arm64": "aarch64"}
DISK_SIZE = "3G"
WITHOUT_WHEEL = "pysyncobj"  # pure Python, but pip builds nothing when it installs for another machine
PIP = (sys.executable, "-m", "pip")


def build(arch: str, base: Base, work: Path) -> Path:
    """Return the directory."""
    root = work / "opt"
    packages = root / f"venv/lib/python{PYTHONS[arch]}/site-packages"
    shutil.copytree(Path(__file__).with_name("guest"), root / "guest")
    shutil.copytree(CHECKOUT / "examples/shop", root / "shop", ignore=shutil.ignore_patterns(".balsa"))
    pure = [] if MACHINES[arch] == platform.machine() else ["BALSA_PURE_PYTHON=1"]
    hatchling = ("env", *pure, sys.executable, "-m", "hatchling")
    call(*hatchling, "build", "--target=wheel", f"--directory={work}", cwd=CHECKOUT)
    (wheel,) = work.glob("*.whl")
    _install(arch, packages, "--no-deps", wheel)
    _compile(arch, base, packages)
    call("cp", "--archive", f"{_dependencies(arch, base)}/.", packages)
    _make_venv(arch, root / "venv", packages)
    if arch == "amd64":
        shutil.copy(_kubectl(), root / "venv/bin/kubectl")
        shutil.copy(base.root / "usr/bin/busybox", root / "guest/shop")
    call("chmod", "-R", "a+rX", root)
    print(f"installed {wheel.name} for {arch}", flush=True)
    return root


def as_disk(root: Path) -> Path:
    disk = root.with_suffix(".img")
    if not disk.exists():
        call("mkfs.ext4", "-q", "-d", root, disk, DISK_SIZE)
    return disk


def _dependencies(arch: str, base: Base) -> Path:
    wanted, cache = _project()["dependencies"], base.directory.parent
    key = hashlib.sha256(repr((wanted, PYTHONS[arch])).encode()).hexdigest()[:12]
    finished = cache / f"packages-{arch}-{key}"
    if not finished.exists():
        with tempfile.TemporaryDirectory(dir=cache) as work:
            pinned = f"{WITHOUT_WHEEL}=={metadata.version(WITHOUT_WHEEL)}"
            call(*PIP, "wheel", "--use-pep517", "--no-deps", f"--wheel-dir={work}", pinned)
            _install(arch, Path(work, "packages"), f"--find-links={work}", *wanted)
            _compile(arch, base, Path(work, "packages"))
            Path(work, "packages").rename(finished)
    return finished


def _project() -> dict:
    return tomllib.loads((CHECKOUT / "pyproject.toml").read_text())["project"]


def _compile(arch: str, base: Base, packages: Path) -> None:
    """Compile with the machine's own Python where that runs here. Ours helps only if it has that version."""
    own = ["env", f"PYTHONHOME={base.root}/usr", *base.program(f"usr/bin/python{PYTHONS[arch]}")]
    call(*(own if arch == "amd64" else [sys.executable]), "-m", "compileall", "-q", packages)


def _install(arch: str, target: Path, *arguments: str | Path) -> None:
    tags = ["linux", "manylinux2014", *(f"manylinux_2_{each}" for each in GLIBC_MINORS)]
    platforms = [f"--platform={tag}_{MACHINES[arch]}" for tag in tags]
    options = [f"--target={target}", f"--python-version={PYTHONS[arch]}", "--only-binary=:all:", *platforms]
    call(*PIP, "install", "--no-compile", *options, *arguments)


def _make_venv(arch: str, venv: Path, packages: Path) -> None:
    (venv / "pyvenv.cfg").write_text("home = /usr/bin\n")
    (venv / "bin").mkdir()
    (venv / "bin/python").symlink_to(f"/usr/bin/python{PYTHONS[arch]}")
    script = (packages / "bin/balsa").read_text()
    (venv / "bin/balsa").write_text("#!/opt/venv/bin/python\n" + script.partition("\n")[2])
    (venv / "bin/balsa").chmod(0o755)


def _kubectl() -> str:
    found = shutil.which("kubectl")
    if found is None:
        raise SystemExit("kubectl is not on the PATH")
    return found
