"""Tells the differences that known.yaml lists from the others."""

from __future__ import annotations

import re
from collections.abc import Iterable
from pathlib import Path

import yaml

# From the words of 1.34 to those of 1.36; applied to the messages of both sides.
REWORDED = {
    r"(must be no more than 63) characters": r"\1 bytes",  # apimachinery/pkg/api/validate/content/kube.go
    "a qualified name must": "a valid label key must",  # the same
    "when `restartPolicy` is 'Never'": "when pod `restartPolicy` is 'Never'",  # pkg/apis/core/validation
    ', "RestartAllContainers"': "",  # its gate is on since 1.36
    '"NoSchedule", "None"': '"NoSchedule"',  # pkg/apis/resource/validation
}
_LISTED = {
    section: [re.compile(each["line"], re.DOTALL) for each in entries]
    for section, entries in yaml.safe_load(Path(__file__).with_name("known.yaml").read_text()).items()
}


def reworded(message: str) -> str:
    for earlier, later in REWORDED.items():
        message = re.sub(earlier, later, message)
    return message


def are_harmless(lines: Iterable[str]) -> bool:
    return all(any(each.search(line) for each in _LISTED["harmless"]) for line in lines)


def unexplained(lines: Iterable[str]) -> list[str]:
    patterns = [each for section in _LISTED.values() for each in section]
    return [line for line in lines if not any(each.search(line) for each in patterns)]
