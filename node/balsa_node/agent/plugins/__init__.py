"""CSI drivers, device plugins and DRA drivers, which register with the node agent as they do with a kubelet.

all drivers     hub (what the agent calls), watcher (registration), places (the kubelet's directories), messages
CSI             storage (the registered drivers), csi_driver (one of them), csi_node (the CSINode), mounts
device plugins  registration (the socket), device_plugin (one plugin), devices, allocations (the checkpoint)
DRA             claims, claim_health
containers      edits (what devices add to a container), cdi
"""
