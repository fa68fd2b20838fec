"""Enforces NetworkPolicies on the pods of a node.

The rules stand at the pod's own end, because all of its traffic passes there with its true addresses: packets
between pods of one node are bridged, and not every kernel can follow connections on a bridge. So a pod that may
change its own network (NET_ADMIN, privileged) can remove them. The service proxy hides the client from the server,
so it asks the table itself, with the client's address.
"""
