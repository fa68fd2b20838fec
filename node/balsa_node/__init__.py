"""A node: the kubelet's work, a container runtime, the pod network and the service proxy.

agent/    the kubelet: pods, status, probes, volumes, eviction, the kubelet API
runtime/  containers: the runtime `process`, and `cri` for containerd and others
images/   registries and other sources, unpacked layers, garbage collection
network/  pod addresses and links, egress, NetworkPolicies
proxy/    the service proxy
dns/      the DNS server of each node
ingress/  the controller and proxy of Ingresses and Gateways
registry/ a registry on loopback, by which tools push into the store of images
machine/  the agent that connects the nodes of several machines
hollow/   many simulated nodes in one process

linux.py            system calls that Python's `os` lacks
inotify.py          the kernel's notifications about files
forks.py            the only place that forks
subordinate_ids.py  the UID and GID ranges of a rootless user namespace
disk_usage.py       measures the disk space of files
trees.py            removes the files of containers and images
offline.py          the meaning of `BALSA_OFFLINE`
"""
