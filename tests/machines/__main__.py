"""Run the scenarios in an emulated Debian machine, and print their transcript."""

from __future__ import annotations

import argparse
import contextlib
import os
import shutil
import sys
import tempfile
import time
from pathlib import Path

from tests.machines import arm, debian, emulator, payload
from tests.machines.emulator import Failed
from tests.machines.scenarios import SCENARIOS, Laptop

BASES = {"amd64": debian.laptop, "arm64": arm.bare}
EVIDENCE = "tail -n 12 /home/*/.balsa/logs/*.log /root/.balsa/logs/*.log; systemd-cgls --no-pager; true"


def main() -> int:
    args = _arguments()
    base = BASES[args.arch](args.cache)
    results: dict[str, str] = {}
    with tempfile.TemporaryDirectory(prefix="balsa-machine-") as work:
        disk = payload.build(args.arch, Path(work), args.cache)
        waiting = args.scenarios or list(SCENARIOS[args.arch])
        while waiting:  # after a failure the machine is in no known state, so the rest get a new one
            with emulator.boot(args.arch, base, disk, Path(work, "console.log")) as shells:
                while waiting and _passes(args.arch, waiting.pop(0), Laptop(shells), results):
                    pass
    print(*("", *(f"{name:<12} {result}" for name, result in results.items())), sep="\n")
    return 0 if all(each.startswith("passed") for each in results.values()) else 1


def _passes(arch: str, name: str, laptop: Laptop, results: dict[str, str]) -> bool:
    scenario, began = SCENARIOS[arch][name], time.monotonic()
    print(f"\n==== {name}: {scenario.__doc__}", flush=True)
    try:
        scenario(laptop)
    except Failed as error:
        results[name] = f"FAILED after {time.monotonic() - began:.0f} s: {error}"
        print(results[name], flush=True)
        with contextlib.suppress(Failed, OSError):
            laptop.root.run(EVIDENCE)
        return False
    results[name] = f"passed in {time.monotonic() - began:.0f} s"
    return True


def _arguments() -> argparse.Namespace:
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "balsa-machines")
    parser = argparse.ArgumentParser(prog="python -m tests.machines", description=__doc__)
    parser.add_argument("scenarios", nargs="*", help=f"of {', '.join(SCENARIOS['amd64'])} (default: all)")
    parser.add_argument("--arch", choices=list(BASES), default="amd64", help="arm64 has only `runtime`")
    parser.add_argument(
        "--cache", type=Path, default=cache, help="where the base disks are kept (%(default)s)"
    )
    args = parser.parse_args()
    if unknown := [each for each in args.scenarios if each not in SCENARIOS[args.arch]]:
        parser.error(f"{args.arch} has no scenario {', '.join(unknown)}")
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    programs = (emulator.EMULATORS[args.arch][0].split()[0], "debootstrap", "mkfs.ext4")
    if missing := [each for each in programs if shutil.which(each) is None]:
        packages = "qemu-system-x86 qemu-system-arm debootstrap e2fsprogs"
        parser.error(f"{', '.join(missing)} not found: sudo apt install {packages}")
    return args


if __name__ == "__main__":
    sys.exit(main())
