"""The aggregation layer: API groups that other servers serve as part of this API, each registered by an APIService.

priorities.py    the order of groups and versions in discovery
registration.py  a local APIService for every group version that is served here
remote.py        the address and the TLS settings of one extension server
availability.py  the condition Available, from the Service and from the server's own response
documents.py     the discovery and OpenAPI documents of extension servers, merged with ours
proxy.py         forwards requests, as the front proxy
controller.py    keeps all of this up to date
parts.py         puts the parts together
"""
