"""A containerd of the node's own, started and ended by the cluster."""
