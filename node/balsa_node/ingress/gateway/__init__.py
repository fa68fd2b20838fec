"""The Gateway API: from its objects to routes, open ports, certificates and conditions.

watching.py follows the objects in the API, and controller.py writes their statuses. The rest is pure:

conditions.py   what an object's status says, and since when
references.py   what may be referred to from another namespace
listeners.py    Gateways -> listeners: ports, hosts, certificates, who may attach
addresses.py    which Gateways have an address of their own
clients.py      the authorities of client certificates
unsupported.py  conditions for fields and kinds that are not supported
http_rules.py   rules of HTTPRoutes and GRPCRoutes -> routes
attach.py       which routes are attached to which listeners, and all of it together
"""
