"""HTTP/2 for gRPC: between a client's connection and those of servers, stream by stream.

connection.py   one connection: settings, header blocks, windows
one_request.py  a stream whose server speaks HTTP/1.1
relay.py        a stream of a client and the one of a server that belongs to it
"""
