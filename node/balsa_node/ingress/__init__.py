"""The ingress controller: Ingresses and Gateways at ports of this machine.

routes.py         which route takes a request: hosts, paths, conditions     (pure)
from_ingress.py   Ingresses -> routes, certificates, problems               (pure)
nginx.py          the annotations of the class nginx; basic_auth.py         (pure)
nginx_canary.py   its canaries                                              (pure)
gateway/          the Gateway API -> the same, and conditions
router.py         from a request to an answer, or to a server
cors.py           the headers of cross-origin requests                      (pure)
backends.py       services -> their endpoints, in turn
policies.py       NetworkPolicies, for clients that the servers do not see
proxy/, http2/    connections of clients and servers
certificates.py   which certificate a name has, and which one its clients need
listeners.py      the addresses and ports at which this machine listens
inside.py         connections into the cluster's network
outside.py        connections to backends outside the cluster
controller.py     the loop; server.py puts all parts together, main.py is the process
"""
