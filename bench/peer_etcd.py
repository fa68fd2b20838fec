@cache
def http_url(url: str) -> str:
    """Return where the member that serves gRPC over TLS at `url` serves HTTP."""
    return f"{url.rpartition(':')[0]}:{free_port()}" if program().has_http_port else url


def http_flags(url: str) -> list[str]:
    """Return the flags that give HTTP a port of its own, for the member that serves gRPC over TLS at `url`."""
    return program().http_flags(http_url(url))
