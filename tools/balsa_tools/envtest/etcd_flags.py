"""The flags of etcd 3.4 to 3.7 that are ignored or refused before they reach `balsa store`."""

from __future__ import annotations

from balsa_base.program.upstream_flags import Lacking
from balsa_store.member import etcd_flags
from balsa_tools.envtest.flags import Table

TUNING = {
    **etcd_flags.TUNING,
    "the data of a test are temporary": "wal-dir",
}
LACKING = (
    *(each for each in etcd_flags.LACKING if each.names != "wal-dir"),
    Lacking("config-file", "it would replace the flags that envtest passes"),
)
TABLE = Table(TUNING, LACKING)
