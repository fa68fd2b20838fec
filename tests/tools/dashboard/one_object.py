"""An API that has one Deployment, with dry runs and conflicts."""

import copy

from aiohttp import web

PLACE = {"root": "apis/apps/v1", "resource": "deployments", "ns": "shop", "name": "web"}
PATH = "/apis/apps/v1/namespaces/shop/deployments"


class OneObject:
    def __init__(self):
        metadata = {"name": "web", "namespace": "shop", "uid": "u", "resourceVersion": "1"}
        self.obj = {
            "apiVersion": "apps/v1",
            "kind": "Deployment",
            "metadata": metadata,
            "spec": {"replicas": 2},
        }
        self.requests = []
        self.application = web.Application(client_max_size=1 << 22)
        self.application.router.add_route("*", "/{path:.*}", self._answer)

    def change(self, **fields):
        self.obj = copy.deepcopy(self.obj) | fields
        self.obj["metadata"]["resourceVersion"] += "0"

    async def _answer(self, request):
        self.requests.append(f"{request.method} {request.raw_path}")
        if not request.path.startswith(PATH):
            return web.json_response({"items": []})
        if self.obj is None and request.method != "POST":
            return refusal(404, "NotFound")
        if request.method == "GET":
            return web.json_response(self.obj)
        body = await request.json()
        is_deletion = request.method == "DELETE"
        sent = body["preconditions" if is_deletion else "metadata"]
        if self.obj and sent.get("resourceVersion") != self.obj["metadata"]["resourceVersion"]:
            return refusal(409, "Conflict")
        if not is_deletion:
            body["metadata"] |= {"uid": "u", "resourceVersion": sent.get("resourceVersion", "") + "1"}
        if not (body.get("dryRun") if is_deletion else request.query.get("dryRun")):
            self.obj = None if is_deletion else body
        return web.json_response(body)


def refusal(code, reason):
    return web.json_response(
        {"kind": "Status", "code": code, "reason": reason, "message": reason}, status=code
    )
