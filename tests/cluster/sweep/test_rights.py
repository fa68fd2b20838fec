"""The rights that an operator has, and never uses."""

from cluster.sweep import rights
from control_plane.apiserver.routes import request_info


def role(name, resources, verbs):
    rules = [{"apiGroups": [""], "resources": resources, "verbs": verbs}]
    return {"kind": "Role", "metadata": {"name": name}, "rules": rules}


def test_only_the_roles_of_its_account_count_and_an_apply_may_create():
    spec = {"template": {"spec": {"serviceAccountName": "shop"}}}
    subjects = [{"kind": "ServiceAccount", "name": "shop"}]
    setup = [
        {"kind": "Deployment", "metadata": {"name": "shop"}, "spec": spec},
        role("own", ["pods", "pods/status"], ["create", "patch", "delete"]),
        role("wide", ["secrets"], ["*"]),
        role("viewer", ["nodes"], ["get"]),
        *(
            {
                "kind": "RoleBinding",
                "metadata": {"name": each},
                "subjects": subjects,
                "roleRef": {"kind": "Role", "name": each},
            }
            for each in ("own", "wide")
        ),
    ]
    used = {
        *rights.needed(
            request_info("PATCH", "/api/v1/namespaces/a/pods/b", {}), "application/apply-patch+yaml"
        ),
        *rights.needed(request_info("GET", "/api/v1/secrets", {"watch": ["1"]}), ""),
    }
    assert rights.unused(rights.granted(setup, "shop"), used) == [
        "pods: delete",
        "pods/status: create, delete, patch",
        "secrets: all but list, watch",
    ]
