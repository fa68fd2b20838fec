"""Remembers in pod-access.json what the control plane has allowed pods, and which pods have kept it since."""

from typing import Literal

import msgspec

from balsa_certs.files import write_atomic
from balsa_launcher.errors import StateDamaged
from balsa_launcher.home import Home

FILE = "pod-access.json"


class Record(msgspec.Struct, frozen=True):
    format: Literal[1] = 1
    # These two were allowed at some time since the pods were last examined.
    store_namespaces: frozenset[str] = frozenset()
    skips_pod_security: bool = False
    # Joined machines may still have one of these limits of outbound connections.
    egress: frozenset[str] = frozenset()
    # These are the UIDs of pods.
    with_store: frozenset[str] = frozenset()
    without_pod_security: frozenset[str] = frozenset()


def read(home: Home) -> Record:
    """Raises StateDamaged."""
    path = home.root / FILE
    try:
        return msgspec.json.decode(path.read_bytes(), type=Record)
    except FileNotFoundError:
        return Record()
    except (OSError, msgspec.DecodeError) as error:
        raise StateDamaged(
            f"{path} is damaged or of a newer Balsa ({error}); delete it, and restart the pods that have lost an "
            "access"
        ) from error


def write(home: Home, record: Record) -> None:
    """Store a record unless it is stored already. Raises StateDamaged, OSError."""
    if record != read(home):
        write_atomic(home.root / FILE, msgspec.json.encode(record, order="deterministic"))
