"""Balsa's own store client, imported under a private name."""

from __future__ import annotations

from typing import TYPE_CHECKING

from balsa_cluster._library import load

__all__ = ["client", "errors", "etcdctl_flags", "keeping", "lock_queue", "login", "pages", "types"]

if TYPE_CHECKING:
    from store import client
    from store.client import errors, etcdctl_flags, lock_queue, login, pages, types
    from store.client import lease as keeping
else:
    client, errors, etcdctl_flags, keeping, lock_queue, login, pages, types = (
        load(f"store.client{each}")
        for each in ("", ".errors", ".etcdctl_flags", ".lease", ".lock_queue", ".login", ".pages", ".types")
    )
