"""The gRPC transport of the etcd v3 API, on the same port as the JSON gateway: TLS's ALPN tells them apart.

listener    hands a connection to HTTP/1.1 or gRPC
header_block   the headers of a call
connection  the server's side of an HTTP/2 connection, bytes in and events out     (pure)
events, keepalive   its events, and its limit on pings
compression   expands messages that come with gzip                             (pure)
requests, responses   etcd's messages: field numbers of what comes and what goes   (pure)
server      the asyncio protocol: one task per `call`
unary, watch, renewals, streams   what each method of etcd's services does; `auth_rows` for Auth, Lock and Election
"""
