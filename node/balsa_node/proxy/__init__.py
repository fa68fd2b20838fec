"""The service proxy of a node.

endpoints.py        which endpoints of a service count on this node                                  (pure)
rules.py            services and their endpoints -> the table: listeners, and where they lead         (pure)
pod_ports.py        the same for the host ports of pods                                              (pure)
merged.py           what all of them want, as one table that knows what has changed                  (pure)
slices.py           what the node keeps of EndpointSlices
service_proxy.py    follows the API, and has the table applied by a proxier:

userspace.py        listens, and copies connections (userspace_tcp.py, userspace_udp.py, balancer.py)
nftables.py         has the kernel forward them (nft_table.py builds the nftables table; pure)

refusals.py         has the kernel refuse what NetworkPolicies forbid, before the userspace proxy would accept it
strict.py           how `balsa chaos` stops the userspace proxy from trying a second endpoint
health_check.py     says whether a service has endpoints on this node
status.py           kube-proxy's ports 10256 and 10249: health, mode, and what metrics.py counts
host_ports.py       node ports and load balancers on the host's loopback, which one agent of the cluster owns
shared_listener.py  how the other agents stand in for that one
handover.py         established connections, from an agent that is restarted to its successor
local_addresses.py  makes the addresses of Services local to the node
published.py        host ports that lead to this node, like kind's extraPortMappings
"""
