"""A containerd of the node's own, started and ended by the cluster.

keeper.py            the process in whose namespaces containerd and its containers live
settings.py          its configuration files
pause_image.py       the image of the sandboxes
local_images.py      gives it the images that were loaded or built on this machine
local_registries.py  lets it reach registries on the machine's loopback addresses
local.py             starts it for the agent, and cleans up after it for `balsa down`
"""
