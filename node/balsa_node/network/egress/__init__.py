"""Egress: pods reach what this machine reaches, through sockets of the machine's own namespace.

A pod that connects to 198.51.100.7:443 is answered by a socket of the agent that stands for that address inside the
node's namespace (TPROXY). The first packet waits until the agent's own connection is there, so that a refusal is a
refusal in the pod too, and a silent destination is silent for the pod too.
"""
