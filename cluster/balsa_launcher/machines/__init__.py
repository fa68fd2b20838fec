"""A cluster on several machines.

invitation   bootstrap tokens
discovery    whom a joining machine trusts
join         becoming a node
member       a joined node's start, status and leaving
autostart    the systemd unit
guests       kubeconfigs for other people
agent        the program `machine-agent`

The control plane on several machines:

plan           what a join, a leave or a reset does, or why it is refused; pure
facts          what a plan is made from
steps          carries it out
servers        the commands by which such machines join and leave
keys           the hand-over of the cluster's keys
voters         which members of the store vote
recovery       going on after a lost majority
server_agent   keeps a machine in step with the store's record
settings_change  its part in a change of the shared settings
registration   keeps their Nodes in step with them
load_balancers assigns the addresses of LoadBalancer Services while the first machine is away
rivals         notices a second cluster after a reset
server_api     what it serves to the others
image_copies   copies of their images
authors        copies of the authors of their requests
"""
