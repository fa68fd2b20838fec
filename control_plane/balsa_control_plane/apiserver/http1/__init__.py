"""The API server's HTTP/1.1 implementation. llhttp parses the requests, and a response is written in one piece."""
