"""The cloud-controller-manager, which gives a cluster the load balancers, instances, routes and disks of its cloud.

provider.py        the interface of a cloud, after upstream's cloudprovider.Interface
service.py         keeps a load balancer for each Service that wants one
node.py            initializes new Nodes; names.py has the labels and taints
node_lifecycle.py  deletes or marks Nodes whose instances are deleted or shut down
route.py           keeps a route to each node's pod CIDR
volumes/           provisions, attaches and resizes volumes, through csi/
local/             the cloud that is this machine: its load balancers are addresses of the loopback interface
main.py            the process; flags.py has its flags
"""
