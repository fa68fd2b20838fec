"""What can be applied: files, directories of files, YAML text, or objects as dictionaries."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

from balsa_cluster import yaml_documents
from balsa_cluster.api import Object
from balsa_cluster.errors import BalsaError

SUFFIXES = (".yaml", ".yml", ".json")  # as kubectl reads them from a directory

Manifest = str | os.PathLike[str] | Mapping[str, Any] | Iterable[Mapping[str, Any]]


def load(manifests: Iterable[Manifest]) -> list[Object]:
    """In their order; lists are taken apart. Raises BalsaError."""
    return [each for manifest in manifests for document in _documents(manifest) for each in _single(document)]


def _documents(manifest: Manifest) -> Iterator[Any]:
    if isinstance(manifest, Mapping):
        yield dict(manifest)
    elif isinstance(manifest, str) and "\n" in manifest:
        yield from yaml_documents.parse(manifest, "the given text")
    elif isinstance(manifest, str | os.PathLike):
        for path in _files(Path(manifest)):
            yield from yaml_documents.parse(path.read_bytes(), str(path))
    else:
        yield from map(dict, manifest)


def _files(path: Path) -> list[Path]:
    if path.is_dir():
        return sorted(each for each in path.iterdir() if each.suffix in SUFFIXES)
    if not path.exists():
        raise BalsaError(f"there is no file {path} in {Path.cwd()}")
    return [path]


def _single(document: Any) -> Iterator[Object]:
    if not isinstance(document, dict) or not document.get("kind") or not document.get("apiVersion"):
        raise BalsaError(f"this is no object with apiVersion and kind: {str(document)[:200]}")
    if str(document["kind"]).endswith("List") and isinstance(document.get("items"), list):
        for each in document["items"]:
            yield from _single(each)
    else:
        yield document
