"""Keep a refusal from a pod that this node has not heard of yet.

A pod on another node can connect before its address is in the API. A policy that admits it by its labels would then
answer with a reset, and the client would give up. The node drops that reset instead, so TCP sends its SYN again, as
it does where forbidden packets are dropped. Clients that are known are still refused at once.
"""

from __future__ import annotations

import socket
from collections.abc import Collection

from node.network.netfilter.batch import IPV4, IPV6, Batch, Hook
from node.network.netfilter.expressions import (
    TRANSPORT_HEADER,
    UNEQUAL,
    Verdict,
    compare,
    destination,
    in_set,
    mask,
    payload,
    protocol,
    source,
    verdict,
)
from node.network.policy.table import Address, Network

TABLE = "balsa-policy-newcomers"
TCP_FLAGS, RST = 13, b"\x04"


def table(isolated: Collection[Address], known: Collection[Address | Network], version: int) -> Batch:
    """Replace the node's table. `isolated`: its pods that a policy isolates for ingress."""
    batch = Batch(IPV6 if version == 6 else IPV4)
    if not isolated:
        batch.delete_table(TABLE)
        return batch
    batch.renew_table(TABLE)
    batch.add_set(TABLE, "isolated", isolated)
    batch.add_set(TABLE, "known", known)
    batch.add_chain(TABLE, "forward", Hook.FORWARD)
    is_reset = (
        *protocol(socket.IPPROTO_TCP),
        payload(TRANSPORT_HEADER, TCP_FLAGS, 1),
        mask(RST),
        compare(b"\0", UNEQUAL),
    )
    between = (
        source(batch.family),
        in_set("isolated"),
        destination(batch.family),
        in_set("known", inverted=True),
    )
    batch.add_rule(TABLE, "forward", *is_reset, *between, verdict(Verdict.DROP))
    return batch
