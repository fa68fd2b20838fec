"""The flags of etcd 3.4 to 3.6 that are ignored or refused before they reach `balsa store`."""

from __future__ import annotations

from balsa_base.program.upstream_flags import FALSE, Lacking
from balsa_store.member import etcd_flags
from balsa_tools.envtest.flags import Table

TUNING = {
    **etcd_flags.TUNING,
    "the data of a test are temporary": "wal-dir",
    "Balsa requires certificates wherever it uses TLS, as etcd does with a CA file": """
        client-cert-auth peer-client-cert-auth
    """,
}
LACKING = (
    *(each for each in etcd_flags.LACKING if each.names != "wal-dir"),
    Lacking("config-file", "it would replace the flags that envtest passes"),
    Lacking("version", "this is Balsa, and `balsa --version` shows which", FALSE),
)
TABLE = Table(TUNING, LACKING)
