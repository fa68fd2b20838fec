"""Cluster DNS: every node answers the queries of its own pods, in place of CoreDNS.

wire.py         parses queries and encodes responses (pure)
zone.py         the cluster's own names, by the specification of kubernetes/dns (pure)
directory.py    gives the zone its Services and EndpointSlices, from informers
names.py        the well-known names and addresses of a cluster
resolv_conf.py  the content of a resolv.conf
foreign.py      parses the responses of upstream servers (pure)
upstream.py     asks the host's name servers, one after the other
forwarder.py    forwards queries for all other names, and caches the answers
forwarders.py   the same for the servers that a Corefile names, under the egress policy
corefile/       the names that users add in the ConfigMaps of CoreDNS
resolver.py     answers a query from the zone or through the forwarder
server.py       the UDP and TCP listeners
node_dns.py     at which addresses a node answers, and when it gives way to a DNS server of the user
standby.py      answers at a node's sockets while its agent is dead or paused
standby_link.py the agent's side of that
"""
