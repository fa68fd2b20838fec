"""Reports what a node still allows: its egress limits, and the running pods that keep an access which the node's
settings no longer give. `balsa up` reads this at the kubelet API's /keptAccess. The node stops no such pod."""

from collections.abc import Sequence

from balsa_control_plane.api.meta import Object
from balsa_node.agent import sysctls
from balsa_node.agent.options import Options
from balsa_node.agent.pod_spec import is_terminal, uid
from balsa_node.agent.volumes.withdrawn_paths import WithdrawnPaths


async def report(options: Options, withdrawn: WithdrawnPaths, pods: Sequence[Object]) -> Object:
    """Return `egress`, and in `items` the metadata of each such pod, with what it `keeps` in words. Raises
    VolumeError, OSError, RuntimeError_."""
    paths = await withdrawn.close()
    items = []
    for pod in pods:
        forbidden = () if is_terminal(pod) else sysctls.not_allowed(pod, options.unsafe_sysctls)
        if keeps := [*sorted(paths.get(uid(pod), ())), *(f"the sysctl {name}" for name in forbidden)]:
            items.append({"metadata": pod["metadata"], "keeps": keeps})
    return {"egress": options.egress, "items": items}
