"""Passwords as salted hashes: bcrypt, as in etcd, so that users move with a snapshot, there and back."""

from __future__ import annotations

import bcrypt

COST = 10  # etcd's default; a hash takes some 50 ms, so compute it in a thread
MAX_BYTES = 72  # bcrypt ignores further bytes


def hash_password(password: str) -> bytes:
    return bcrypt.hashpw(_truncated_bytes(password), bcrypt.gensalt(COST, b"2a"))


def matches(password: str, password_hash: bytes) -> bool:
    try:
        return bcrypt.checkpw(_truncated_bytes(password), password_hash)
    except ValueError:  # the user has no hash, and authenticates by certificate only
        return False


def _truncated_bytes(password: str) -> bytes:
    return password.encode()[:MAX_BYTES]
