"""Reads the declarations of the gallery's entries."""

from pathlib import Path
from typing import Literal

import msgspec

HERE = Path(__file__).parent


class OtherBug(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A confirmed bug of some releases, apart from the one that the entry is about."""

    releases: tuple[str, ...]
    # These are kinds of faults, or patterns of their labels, such as "client-cut * at the start".
    faults: tuple[str, ...]
    description: str
    # The function in the entry's `confirm.py` that shows this bug.
    confirmed_by: str


class Entry(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    # The name of the folder, which `entry.toml` does not repeat.
    name: str
    library: str
    language: Literal["go", "java", "node", "python"]
    issue: str
    description: str
    buggy: str
    fixed: str | None = None
    # These are spelt as the language's package manager expects. `{release}` stands for `buggy` or `fixed`.
    dependencies: tuple[str, ...]
    # The name of another entry, if this one uses its program.
    program_of: str | None = None
    # The flags and the command of `balsa chaos --app`. They run in the entry's folder, with `smoke/` and etcdctl
    # on the PATH, and with an empty folder in $SCRATCH.
    flags: tuple[str, ...] = ()
    command: tuple[str, ...] = ()
    # A ✗ of one of these faults counts as finding the bug.
    found_by: tuple[str, ...]
    other_bugs: tuple[OtherBug, ...] = ()

    def __post_init__(self) -> None:
        if any(flag.startswith("--fault") for flag in self.flags):
            raise ValueError(f"{self.name} must not choose its faults")

    @property
    def folder(self) -> Path:
        return HERE / self.name

    @property
    def releases(self) -> tuple[str, ...]:
        return (self.buggy,) if self.fixed is None else (self.buggy, self.fixed)


def names() -> list[str]:
    return sorted(path.parent.name for path in HERE.glob("*/entry.toml"))


def load(name: str) -> Entry:
    fields = msgspec.toml.decode((HERE / name / "entry.toml").read_bytes())
    return msgspec.convert({**fields, "name": name}, Entry)
