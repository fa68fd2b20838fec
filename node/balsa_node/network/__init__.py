"""The cluster's network: namespaces of its own on a bridge (`netns`), or the host's loopback (`loopback`).

launcher ── fabric.py ──┐
node agent ── netns.py ─┼─ links.py        what is configured inside a namespace (by rtnetlink.py)
                        └─ namespaces.py   entering one from a thread; the client of the holder
holder.py               one process per cluster whose descriptors keep all of them alive

egress/                 connections that leave the cluster
overlay/                VXLAN between the fabrics of several machines
policy/                 NetworkPolicies: who may reach whom
netfilter/              the kernel's packet filter
pacing.py               the rest after a costly sync of the proxy, the policies or the ingress
relay.py, datagrams.py  copying between sockets, for egress and for the service proxy

interface.py, errors.py  what the two modes, netns.py and loopback.py, have in common
addresses.py             fixed addresses, and the allocation of the others
ipv6.py, links6.py       the addresses and links of IPv6
pod_routes.py            routes traffic between pods of one node through that node
balancer_routes.py       routes from pods to this machine's load balancers
port_mappings.py         host ports that lead to ports of a node
held_sockets.py          sockets that the supervisor holds over restarts
spare_sockets.py         a pool of sockets that were made inside a namespace
listening.py             finds the ports on which pods listen
"""
