"""The ingress controller's HTTP/1.1 reverse proxy.

client_side  the connections of clients
server_side  the pool of connections to backends
exchange     forwards one request and its response
shortcut     forwards a plain request without an exchange, until something unusual happens
mirror       sends copies of requests to a second backend
message      the heads of requests and responses (pure)
interface    the types that the router, HTTP/1.1 and HTTP/2 share
"""
