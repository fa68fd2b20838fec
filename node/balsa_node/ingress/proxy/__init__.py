"""The ingress controller's HTTP/1.1 reverse proxy."""
