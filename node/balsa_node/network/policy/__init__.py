"""Enforces NetworkPolicies on the pods of a node.

    table.py     policies, pods and namespaces -> what each pod may send and receive; pure, like its parts
                 model.py (pods and openings), reading.py (one policy) and labelled.py (the index of labels)
    proxy.py     the labels under which policies see the ingress controller
    feed.py      carries the changes of the API into tables
    rules.py     the same for the kernel, inside a pod's own namespace
    newcomers.py keeps refusals from pods that this node has not heard of yet
    enforcer.py  keeps the rules of this node's pods equal to the table
    family.py    the state of one IP family; surroundings.py has what the filters need to know of the node
    led.py       filters, on the node, the connections that nftables forwards to a Service's endpoints
    gate.py      the entry point for the rest of the node; loads all of this when the first policy exists

The rules stand at the pod's own end, because all of its traffic passes there with its true addresses: packets
between pods of one node are bridged, and not every kernel can follow connections on a bridge. So a pod that may
change its own network (NET_ADMIN, privileged) can remove them. The service proxy hides the client from the server,
so it asks the table itself, with the client's address.
"""
