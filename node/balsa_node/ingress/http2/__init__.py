"""Proxies HTTP/2, which gRPC needs, stream by stream between a client's connection and those of backends."""
