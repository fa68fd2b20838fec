"""The cloud that is this machine.

state.py            what its user has done to it: instances that are gone, faults; a file that `balsa cloud` writes
instances.py        a machine for each node that `balsa up` starts
load_balancers.py   addresses of the loopback interface
tree_copy.py        the copy of a volume's directory, for clones
routes.py           between the nodes' ranges of pod addresses, in the cluster's own network
"""
