"""What the API holds about a machine that has joined the cluster. Pure.

Its Node has the label `JOINED`, and annotations with its address. Its credential is a bearer token that does not
expire, as certificates do while a laptop sleeps. A Secret has the token's hash and the Node's UID, so whoever deletes
the Node locks the machine out.
"""

from __future__ import annotations

import hashlib
import secrets

PROTOCOL = "1"  # of joining and of the overlay network; both ends have to agree
JOINED = "balsa.dev/joined"
ADDRESS = "balsa.dev/machine-address"
RELAYED = "balsa.dev/vxlan-relayed"  # "true" if it runs rootless
SETTINGS = "balsa.dev/cluster-settings"  # JSON, from the first machine
LEAVING = "balsa.dev/leaving"

# A machine asks with a CertificateSigningRequest, which has ADDRESS and RELAYED too.
SIGNER = "balsa.dev/machine"
REQUESTED_NAME, REQUESTED_PROTOCOL, TOKEN_HASH = (
    f"balsa.dev/{each}" for each in ("node-name", "protocol", "token-hash")
)

GROUP, BOOTSTRAPPERS = "balsa:machines", "system:bootstrappers:kubeadm:default-node-token"
NODE_USER = "system:node:"
NAMESPACE = "kube-system"
TOKEN_PREFIX = "balsa-machine:"


def new_token(name: str) -> str:
    return f"{TOKEN_PREFIX}{name}:{secrets.token_hex(32)}"


def name_in(token: str) -> str:
    """Return the node that a token claims to be; "" for a token of another kind."""
    return token.removeprefix(TOKEN_PREFIX).partition(":")[0] if token.startswith(TOKEN_PREFIX) else ""


def hash_of(token: str) -> str:
    return hashlib.sha256(token.encode(errors="replace")).hexdigest()


def secret_name(name: str) -> str:
    return f"balsa-machine-{name}"
