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
"""
