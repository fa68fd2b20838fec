"""--etcd-prefix. The API server goes on using /registry, and its client of the store renames the keys. Pure."""

from __future__ import annotations

import re

from store.client.prefix import Renaming

USUAL = "/registry"
FORMAT_KEY = b"balsa_format"


def checked(text: str) -> str:
    """Return the prefix with a slash at its start, and none at its end. Raises ValueError."""
    if not re.fullmatch(r"/?([\w-][\w.-]*/)*[\w-][\w.-]*/?", text, re.ASCII):
        raise ValueError(
            f"{text!r} is no prefix such as /shop: use letters, digits, dashes, dots and slashes"
        )
    return f"/{text.strip('/')}"


def renaming(prefix: str) -> Renaming | None:
    """Return the renaming of keys for a custom prefix, or None for the usual one.

    The compaction key keeps its name, since all API servers on one etcd must agree on it.
    """
    if prefix == USUAL:
        return None
    return Renaming({USUAL.encode(): prefix.encode(), FORMAT_KEY: b"%s.%s" % (prefix.encode(), FORMAT_KEY)})
