"""The HTTP header with which a client asks to be identified by its certificate.

While authentication is on, etcd takes the common name of a gRPC client's certificate as the user's name. Its JSON
gateway does not, so a plain HTTP request stays anonymous in Balsa too. Balsa's own client speaks HTTP/1.1, and
sends this header to be treated like a gRPC client. The header grants nothing that the same certificate would not
get over gRPC. etcd ignores the header.
"""

NAME = "Balsa-Login"
VALUE = "certificate"
HEADERS = {NAME: VALUE}
LINE = f"{NAME}: {VALUE}\r\n".encode()
