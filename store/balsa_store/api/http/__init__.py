"""The HTTP/1.1 server of the client port."""
