"""One line of `balsa doctor`."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

AS_ROOT = 'sudo "$(command -v balsa)" up'  # sudo has a PATH of its own


@dataclass(frozen=True, slots=True)
class Finding:
    """`but`: what does not work for it; none: all is well."""

    what: str
    how: str
    but: tuple[str, ...] = ()

    def lines(self) -> Iterator[str]:
        yield f"{'!' if self.but else '✓'} {self.what:<9} {self.how}"
        for each in self.but:
            yield f"  {'':<9} {each}"


def remedy(command: str) -> str:
    """Word the line that tells how a "no" becomes a "yes"."""
    return f"to change that: {command}"
