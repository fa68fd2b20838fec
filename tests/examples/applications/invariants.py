"""What only the application can know. `gallery.py` names the namespace in GALLERY_NAMESPACE."""

import os

from balsa_launcher.client import ClusterClient
from balsa_launcher.state import spec_file

CLIENT = ClusterClient(*spec_file.existing(), timeout_s=1)
acknowledged = {}


def no_write_is_lost():
    """Store a record in each pod, which must still have those that it has acknowledged."""
    unanswered = ""
    for pod in ("web-0", "web-1", "web-2"):
        count, why = CLIENT.api(
            f"/api/v1/namespaces/{os.environ['GALLERY_NAMESPACE']}/pods/{pod}:8080/proxy/append"
        )
        if count is None:
            unanswered = why
        else:
            assert count > acknowledged.get(pod, 0), f"{pod} had {acknowledged[pod]} records, and has {count}"
            acknowledged[pod] = count
    if unanswered:
        raise ConnectionError(unanswered)
