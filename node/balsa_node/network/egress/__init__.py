"""Egress: pods reach what this machine reaches, through sockets of the machine's own namespace.

    policy.py     which addresses lead out, and where to; pure
    loopback_ports.py  which ports of the machine's loopback interface are open
    rules.py      what takes packets out of the node's namespace: nftables and a policy route
    tcp.py, udp.py    the agent's side: a socket of the node's for the pod, one of the machine's for the outside
    outside.py    opens connections from the machine's own namespace
    forwarder.py  puts them together

A pod that connects to 198.51.100.7:443 is answered by a socket of the agent that stands for that address inside the
node's namespace (TPROXY). The first packet waits until the agent's own connection is there, so that a refusal is a
refusal in the pod too, and a silent destination is silent for the pod too.
"""
