"""A PUT of a deleted object whose kind can be created by an update."""

from tests.control_plane.apiserver.local import Local

LEASES = "/apis/coordination.k8s.io/v1/namespaces/default/leases"


def test_only_the_old_uid_keeps_a_deleted_lease_from_being_created_again(tmp_path):
    with Local(tmp_path) as api:
        lease = api.create(LEASES, {"metadata": {"name": "work"}})
        api.request("DELETE", f"{LEASES}/work")
        assert api.request("PUT", f"{LEASES}/work", lease).status == 409
        del lease["metadata"]["uid"]
        assert api.request("PUT", f"{LEASES}/work", lease).status == 201
