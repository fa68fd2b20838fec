"""A client of the Container Runtime Interface, and one containerd for each node.

the runtime   runtime (`CriRuntime`), choice (which socket), containerd/ (the node's own)
the protocol  service (gRPC), messages, requests and answers (conversion to and from CRI's types)
state         records (on disk), inventory (what belongs to this node), watch (changes)
pods          cni and cni_plugin (network), pod_groups (cgroups), volumes, surroundings (mount namespace), images,
              log_rotation
exec, attach  commands, streaming
"""
