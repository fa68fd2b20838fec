"""The cloud-controller-manager: what a cluster gets from the place where it runs.

provider.py   what a cloud can do, as upstream's cloudprovider.Interface has it
service.py    keeps a load balancer for each Service that wants one
local/        the cloud that is this machine: its load balancers are addresses of the loopback interface
main.py       the process
"""
