"""Says which files a cluster file depends on, and what an edit of one concerns."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path

from cluster.application import sources
from cluster.cluster_file import bounded
from cluster.cluster_file.description import Build, Description
from cluster.errors import ClusterError
from cluster.lifecycle import builds

# What tools and editors write by themselves.
_NOISE = re.compile(r"\.(git|hg|balsa|idea)|__pycache__|\.\w+_cache|4913|\.#.*|#.*#|.*~|\..*\.sw.")

_Pattern = tuple[bool, tuple[str, ...]]  # of a .dockerignore: whether it excludes, and its parts


@dataclass(frozen=True, slots=True)
class _Context:
    """The files of one build. `recipe` has its Dockerfile and its .dockerignore."""

    build: Build
    top: Path
    recipe: tuple[Path, ...]
    ignored: tuple[_Pattern, ...]

    def has(self, path: Path) -> bool:
        if path in self.recipe or self.top.is_relative_to(path):
            return True
        return _is_below(path, self.top) and not _is_ignored(path.relative_to(self.top).parts, self.ignored)


@dataclass(frozen=True, slots=True)
class Watched:
    """`declared` has the cluster file and the paths of its manifests. Nothing below `skipped` counts."""

    declared: tuple[Path, ...] = ()
    contexts: tuple[_Context, ...] = ()
    skipped: tuple[Path, ...] = ()

    @property
    def paths(self) -> set[Path]:
        return {*self.declared, *(path for each in self.contexts for path in (each.top, *each.recipe))}

    def places(self) -> list[Path]:
        """List the folders to watch: the outermost of `paths`, and their parents, in which they may be replaced."""
        paths = self.paths
        outermost = [each for each in paths if paths.isdisjoint(each.parents)]
        return sorted(filter(Path.is_dir, {*outermost, *(each.parent for each in outermost)}))

    def has(self, path: Path) -> bool:
        return not any(map(path.is_relative_to, self.skipped)) and bool(
            self.declares(path) or self.builds([path])
        )

    def declares(self, path: Path) -> bool:
        """Tell whether an edit at this path may change the objects."""
        return any(_is_below(path, each) or each.is_relative_to(path) for each in self.declared)

    def builds(self, changed: Iterable[Path]) -> list[Build]:
        paths = list(changed)
        return [each.build for each in self.contexts if any(map(each.has, paths))]


def of(described: Description, skipped: Iterable[Path] = ()) -> Watched:
    """Find the files of a cluster file, as far as they can be read."""
    declared = [*filter(None, [described.file]), *described.manifests]
    for chart in described.charts:
        declared += [each for each in chart.values if isinstance(each, Path)]
        declared += [source] if (source := Path(chart.source)).is_absolute() else []
    with suppress(ClusterError):
        # A kustomization's bases lie elsewhere, with the files of their generators.
        declared += [it.parent if it.stem == "kustomization" else it for it in sources.read(described)]
    return Watched(
        tuple(sorted({each.resolve() for each in declared})),
        tuple(map(_context, described.builds)),
        tuple(each.resolve() for each in skipped),
    )


def _context(build: Build) -> _Context:
    top, recipe, text = build.context.resolve(), [], ""
    with suppress(ClusterError):
        dockerfile = builds.dockerfile_of(build).resolve()
        recipe = [dockerfile, Path(f"{dockerfile}.dockerignore"), top / ".dockerignore"]
        text = next(
            (bounded.read(it).decode("utf-8-sig", "replace") for it in recipe[1:] if it.is_file()), ""
        )
    lines = (each.strip() for each in text.splitlines() if each.strip() and not each.startswith("#"))
    ignored = (
        (
            not each.startswith("!"),
            tuple(posixpath.normpath(each.removeprefix("!").strip()).strip("/").split("/")),
        )
        for each in lines
    )
    return _Context(build, top, tuple(recipe), tuple(ignored))


def _is_below(path: Path, top: Path) -> bool:
    return path.is_relative_to(top) and not any(map(_NOISE.fullmatch, path.relative_to(top).parts))


def _is_ignored(parts: tuple[str, ...], patterns: tuple[_Pattern, ...]) -> bool:
    """Tell whether a .dockerignore excludes a path. The last pattern that matches it or a parent decides."""
    return next((excludes for excludes, pattern in reversed(patterns) if _matches(parts, pattern)), False)


def _matches(parts: tuple[str, ...], pattern: tuple[str, ...]) -> bool:
    if not pattern or not parts:
        return not pattern
    if pattern[0] == "**":
        return any(_matches(parts[skipped:], pattern[1:]) for skipped in range(len(parts)))
    return fnmatchcase(parts[0], pattern[0].replace("[^", "[!")) and _matches(parts[1:], pattern[1:])
