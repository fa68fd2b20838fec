"""Finds the settings that restrict access among the kubeadm patches of a kind configuration. Balsa has no kubeadm
and ignores most of a patch, but a cluster must not be more open than its file says. Pure."""

from __future__ import annotations

import re

from balsa_launcher.cluster_file.entries import Entry

# The API server's flags that Balsa passes on, with the pattern of the values that restrict access.
_HONOURED = {"allow-privileged": "false", "anonymous-auth": "false", "enable-admission-plugins": r"[\w,]+"}
# These name a file inside kind's node container, which Balsa cannot read.
_REFUSED = (
    "admission-control-config-file",
    "authentication-config",
    "authorization-config",
    "authorization-webhook-config-file",
    "encryption-provider-config",
)


def restricting_flags(patches: Entry) -> list[str]:
    """Return the flags with which a list of patches restricts access to the API server. Raises BadFile for one
    that Balsa cannot honour."""
    found = []
    for item in patches.items():
        patch = item if item.is_scalar else item.fields().get("patch")  # The second form is a JSON patch.
        if patch is None or "apiServer" not in (text := re.sub(r"(?m)^\s*#.*", "", patch.text())):
            continue
        for name in (each for each in _REFUSED if _values(each, r"\S+", text)):
            patch.fail(
                f"{name} restricts access, but names a file inside a node of kind; remove it here, and pass "
                f"the file on this machine with `balsa up --flag apiserver=--{name}=FILE`"
            )
        found += [
            f"--{name}={each}" for name, form in _HONOURED.items() for each in _values(name, form, text)
        ]
    return found


def _values(name: str, form: str, text: str) -> list[str]:
    """Find a flag's values in `NAME: VALUE`, and in a list or a JSON patch, where `value:` follows the name."""
    return re.findall(rf"""(?<![\w-]){name}["']?\s*(?::|,?\s+value:)\s*["']?({form})""", text)
