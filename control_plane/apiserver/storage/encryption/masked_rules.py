"""Finds the rules of an EncryptionConfiguration that an earlier wildcard rule masks, and corrects them. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import yaml

from control_plane.api.meta import Object
from control_plane.apiserver.storage.encryption.transformer import Scope


def covers(one: Scope, other: Scope) -> bool:
    """Tell whether `one` is a wildcard that includes `other`."""
    return one.resource == "*" and one.group in ("*", other.group)


def refusal(rules: Sequence[Object]) -> str | None:
    """Return why these otherwise valid rules are refused, with corrected rules that show no secret, or None."""
    if not (masks := _masks(rules)):
        return None
    problems = "; ".join(
        f'resource "{name}" is masked by earlier rule "{mask}"' for name, mask in masks.items()
    )
    text = yaml.safe_dump({"resources": _without_secrets(corrected(rules))}, sort_keys=False)
    return (
        f"the encryption configuration is invalid: {problems}. Use the following rules instead, with your keys' "
        "secrets. They can still read the stored objects, which stay as they are until you rewrite them, for "
        f"example with `kubectl get secrets -A -o json | kubectl replace -f -`.\n{text.rstrip()}"
    )


def corrected(rules: Sequence[Object]) -> list[Object]:
    """Put the narrower rules first. A masked rule also gets the providers that have written its objects so far."""
    masks, result = _masks(rules), []
    for rule in rules:
        groups: dict[tuple[int, str], list[str]] = {}
        for name in rule["resources"]:
            groups.setdefault((_width(name), masks.get(name, "")), []).append(name)
        for (_, mask), names in groups.items():
            in_use = [each for other in rules if mask in other["resources"] for each in other["providers"]]
            if any("kms" in each for each in in_use):
                continue  # Two rules cannot name one KMS provider, so the wildcard keeps these resources.
            added = [each for each in in_use if each not in rule["providers"]]
            result.append({"resources": names, "providers": [*rule["providers"], *added]})
    return sorted(result, key=lambda rule: _width(rule["resources"][0]))


def _masks(rules: Sequence[Object]) -> dict[str, str]:
    """Return each masked resource with the first wildcard that covers it."""
    names = list(dict.fromkeys(name for rule in rules for name in rule["resources"]))
    masks: dict[str, str] = {}
    for position, name in enumerate(names):
        for earlier in names[:position]:
            if covers(Scope.parse(earlier), Scope.parse(name)):
                masks.setdefault(name, earlier)
    return masks


def _width(name: str) -> int:
    scope = Scope.parse(name)
    return (scope.resource == "*") + (scope.group == "*")


def _without_secrets(value: Any) -> Any:
    if isinstance(value, dict):
        return {
            key: "UNCHANGED" if key == "secret" else _without_secrets(each) for key, each in value.items()
        }
    return [_without_secrets(each) for each in value] if isinstance(value, list) else value
