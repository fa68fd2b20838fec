"""What this machine allows a cluster to do, and how its administrator can allow the rest.

description.py   the probe, and what it finds
obstacles.py     what will not work, and the changes that remedy it on this distribution; pure
overlaps.py      which of the machine's networks have the cluster's addresses; pure
firewalls.py     the command that opens a port for other machines
needs.py         which of a project's workloads cannot run without images; pure
changes.py       makes and undoes those changes through sudo, and remembers them
"""
