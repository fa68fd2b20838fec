"""Where a node's kubelet API listens.

A node with an address of its own announces Kubernetes' usual port, as monitoring tools expect. All nodes share the
host's loopback, where the API server reaches them, so each names its port there in an annotation.
"""

KUBELET_PORT = 10250
HOST_PORT_ANNOTATION = "balsa.dev/kubelet-host-port"
