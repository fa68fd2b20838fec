"""The API server's HTTP/1.1 implementation. llhttp parses the requests, and a response is written in one piece.

connection  serves the requests of one client in order
requests    parses bytes into requests
responses   encodes the status line and the headers
wire        the socket, with flow control
"""
