"""`python -m bench [driver …]`."""

import argparse
import importlib
import signal
import sys
import time

import orjson

from bench import needs, report
from bench.drivers import DRIVERS

_PRINT_THEIR_OWN = ("quick", "loads", "durability", "performance-page", "waits")


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="python -m bench",
        description="Take the project's own measurements. To measure your cluster, use `balsa bench`.",
        epilog="drivers:\n" + "\n".join(f"  {name:<27}{text}" for name, (_, text) in DRIVERS.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument(
        "drivers", nargs="*", metavar="DRIVER", help="which to run (default: quick, then one for each module)"
    )
    named = parser.parse_args().drivers
    names = named or [name for name, (where, _) in DRIVERS.items() if ":" not in where]
    if unknown := [name for name in names if name not in DRIVERS]:
        parser.error(f"no such driver: {unknown[0]}")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that a driver stops its clusters
    has_skipped = False
    for name in names:
        if why := needs.why_not(name):
            print(f"{name}: skipped, since {why}", flush=True)
            has_skipped = True
            continue
        began = time.monotonic()
        print(f"{name} …", flush=True)
        module, _, function = DRIVERS[name][0].partition(":")
        figures = getattr(importlib.import_module(module), function or "run")()
        if name not in _PRINT_THEIR_OWN:
            print(orjson.dumps(figures, option=orjson.OPT_INDENT_2).decode())
        print(f"{name}: {time.monotonic() - began:.0f} s, written to {report.write(name, figures)}")
    return 1 if named and has_skipped else 0


if __name__ == "__main__":
    sys.exit(main())
