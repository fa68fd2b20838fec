"""The local cloud provider, which simulates a cloud on this machine.

state.py           stopped and deleted instances and injected faults, in a file that `balsa cloud` writes
instances.py       an instance for each node that `balsa up` starts
load_balancers.py  addresses of the loopback interface
routes.py          routes between the nodes' pod CIDRs, in the cluster's own network
disks.py           disks, which are directories
disk_driver.py     the CSI driver of those disks
mounts.py          mounts a disk at a pod's volume
fencing.py         stops a node from writing to a disk that is detached while it is mounted
tree_copy.py       copies a volume's directory, for clones
"""
