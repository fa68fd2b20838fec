"""Balsa's own store client, imported under a private name."""

from __future__ import annotations

from typing import TYPE_CHECKING

from balsa_cluster._library import load

__all__ = ["client", "errors", "keeping", "lock_queue", "login", "pages", "types"]

if TYPE_CHECKING:
    from store import client
    from store.client import errors, lock_queue, login, pages, types
    from store.client import lease as keeping
else:
    client, errors, keeping, lock_queue, login, pages, types = (
        load(f"store.client{each}")
        for each in ("", ".errors", ".lease", ".lock_queue", ".login", ".pages", ".types")
    )
