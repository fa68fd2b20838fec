"""Finds the images on which a build is based. A mere word of its Dockerfile, as in `COPY web .`, is none."""

from __future__ import annotations

import re
from contextlib import suppress

from balsa_launcher.cluster_file import bounded, instructions
from balsa_launcher.cluster_file.description import Build
from balsa_launcher.errors import ClusterError
from balsa_launcher.lifecycle import builds
from balsa_node.images.errors import InvalidName
from balsa_node.images.reference import normalise

_ARG = re.compile(r"(?m)^ARG (.*)")
_SOURCE = re.compile(r"(?im)^FROM\s+(?:--\S+\s+)*(\S+)(?:[ \t]+AS[ \t]+(\S+))?|\bfrom=([^\s,]+)")
_VARIABLE = re.compile(r"\$(\w+)|\$\{(\w+)(?::?-([^}]*))?\}")


def of(build: Build) -> set[str]:
    """Return the full names of the images in the `FROM` and `from=` of a build."""
    text, found, stages = "", set(), set()
    with suppress(ClusterError):  # the build reports it
        text = bounded.read(builds.dockerfile_of(build)).decode("utf-8-sig", "replace")
    text = re.sub("[\"']", "", "\n".join(map(str, instructions.split(text))))
    given = dict(each.partition("=")[::2] for each in build.args)
    for name, default in re.findall(r"(\w+)=(\S*)", " ".join(_ARG.findall(text))):
        given.setdefault(name, _expanded(default, given))
    for base, stage, copied in _SOURCE.findall(text):
        if (name := _expanded(base or copied, given)).lower() not in stages:
            with suppress(InvalidName):
                found.add(normalise(name))
        stages.add(stage.lower())
    return found - {normalise(build.name)}


def _expanded(word: str, values: dict[str, str]) -> str:
    return _VARIABLE.sub(lambda found: values.get(found[1] or found[2]) or found[3] or "", word)
