"""Proxies HTTP/2, which gRPC needs, stream by stream between a client's connection and those of backends.

connection.py   one connection: settings, header blocks, windows
one_request.py  a stream whose server speaks HTTP/1.1
relay.py        a stream of a client and the one of a server that belongs to it
"""
