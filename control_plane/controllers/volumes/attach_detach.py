"""attach-detach: has the volumes of CSI drivers attached to the nodes that use them, and tells the nodes.

A key is a volume's name, or `nodes/` and a node's, whose `status.volumesAttached` is brought up to date: a volume
is in it from when its driver has attached it until just before its VolumeAttachment is deleted.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from control_plane.api import meta, skipped_time
from control_plane.api.errors import StatusError, is_already_exists, missing_is_fine
from control_plane.api.meta import Object
from control_plane.client.gvr import (
    CSI_DRIVERS,
    NODES,
    PERSISTENT_VOLUME_CLAIMS,
    PERSISTENT_VOLUMES,
    PODS,
    VOLUME_ATTACHMENTS,
)
from control_plane.client.informer import Informer
from control_plane.client.workers import RequeueAfter
from control_plane.controllers import pods
from control_plane.controllers.context import NORMAL, WARNING, Context, EventType
from control_plane.controllers.controller import Controller
from control_plane.controllers.volumes import attachments
from control_plane.controllers.volumes.binder import BY_CLAIM, claim_keys

NODE = "nodes/"
BY_VOLUME, BY_ATTACHED_NODE, BY_DRIVER = "volume", "attached node", "driver"


class AttachDetachController(Controller):
    name = "persistentvolume-attach-detach"
    source = "attachdetach-controller"
    account = "attachdetach-controller"
    skips_waits = True

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.volumes = self.informer(PERSISTENT_VOLUMES)
        self.claims = self.informer(PERSISTENT_VOLUME_CLAIMS)
        self.pods = self.informer(PODS)
        self.nodes = self.informer(NODES)
        self.drivers = self.informer(CSI_DRIVERS)
        self.attachments = self.informer(VOLUME_ATTACHMENTS)
        self.unwanted_since: dict[str, dict[str, float]] = {}  # by volume, by node; bounded by attachments
        self.detaching: set[str] = set()  # attachments that their node's status no longer lists
        self.told: dict[str, set[str]] = {}  # by volume: the pods that were told to wait
        self._add_indexes()
        self._add_handlers()

    def _add_indexes(self) -> None:
        self.pods.add_index(BY_CLAIM, claim_keys)
        pods.index_by_node(self.pods)
        self.volumes.add_index(BY_DRIVER, lambda each: [each["spec"].get("csi", {}).get("driver", "")])
        self.attachments.add_index(BY_VOLUME, lambda each: [_volume_of(each)])
        self.attachments.add_index(BY_ATTACHED_NODE, lambda each: [each["spec"]["nodeName"]])

    def _add_handlers(self) -> None:
        self.reconcile_each(self.volumes)
        _on_any_change(self.claims, self._enqueue_volume_of_claim)
        _on_any_change(self.pods, self._enqueue_volumes_of_pod)
        _on_any_change(self.drivers, self._enqueue_volumes_of_driver)
        self.nodes.add_handler(self._node_seen, self._node_changed, self._node_seen)
        self.attachments.add_handler(self._attachment_seen, self._attachment_changed, self._attachment_seen)

    async def reconcile(self, key: str) -> RequeueAfter:
        if key.startswith(NODE):
            await self._patch_volumes_attached(key.removeprefix(NODE))
            return None
        found = list(filter(attachments.is_ours, self.attachments.by_index(BY_VOLUME, key)))
        volume = self.volumes.get("", key)
        if volume is None:
            self.unwanted_since.pop(key, None)
            self.told.pop(key, None)
            for each in found:
                await self._detach(each)
            return None
        if "csi" not in volume["spec"]:
            return None
        driver = self.drivers.get("", volume["spec"]["csi"]["driver"])
        users = self._pods_using(volume) if attachments.is_attachable(volume, driver) else []
        # The wait for a node to unmount leaves out the pauses of this process.
        now = self.context.attention.awake_s() + skipped_time.witnessed_s
        names = {each["spec"].get("nodeName", "") for each in (*users, *found)}
        nodes = {name: there for name in names if (there := self.nodes.get("", name)) is not None}
        since = self._track_unwanted_since(key, users, found, now)
        wanted = attachments.plan(volume, users, found, nodes, since, now)
        self._report_refusals(key, users, wanted.refused)
        self._keep([each for each in found if each not in wanted.detach])
        for node in wanted.attach:
            await self._create_attachment(volume, node)
        for each in wanted.detach:
            await self._detach(each)
        return wanted.look_again_s

    def _pods_using(self, volume: Object) -> list[Object]:
        reference = volume["spec"].get("claimRef") or {}
        key = f"{reference.get('namespace', '')}/{reference.get('name', '')}"
        claim = self.claims.get(*meta.split_key(key))
        if claim is None or claim["spec"].get("volumeName") != meta.name_of(volume):
            return []
        bound = reference.get("uid") in (None, "", meta.uid_of(claim))
        return [pod for pod in self.pods.by_index(BY_CLAIM, key) if _may_use(pod, claim)] if bound else []

    def _track_unwanted_since(
        self, key: str, users: list[Object], found: list[Object], now: float
    ) -> dict[str, float]:
        wanted = {pod["spec"]["nodeName"] for pod in users if attachments.wants(pod)}
        before = self.unwanted_since.get(key, {})
        there = {each["spec"]["nodeName"] for each in found}
        since = {node: before.get(node, now) for node in there - wanted}
        if since:
            self.unwanted_since[key] = since
        else:
            self.unwanted_since.pop(key, None)
        return since

    def _keep(self, found: list[Object]) -> None:
        """Cancel the pending detach of VolumeAttachments that are needed again and are not yet being deleted."""
        for each in found:
            if meta.name_of(each) in self.detaching and not meta.is_deleting(each):
                self.detaching.discard(meta.name_of(each))
                self.queue.add(NODE + each["spec"]["nodeName"])

    # ---- writes

    async def _create_attachment(self, volume: Object, node: str) -> None:
        wanted = attachments.attachment(volume, node)
        self.detaching.discard(meta.name_of(wanted))
        try:
            await self.client.create(VOLUME_ATTACHMENTS, wanted)
        except StatusError as error:
            if not is_already_exists(error):
                raise

    async def _detach(self, found: Object) -> None:
        """Delete a VolumeAttachment.

        The node's status is updated first, so that it starts no pod on that volume.
        """
        self.detaching.add(meta.name_of(found))
        await self._patch_volumes_attached(found["spec"]["nodeName"])
        with missing_is_fine():
            await self.client.delete(VOLUME_ATTACHMENTS, meta.name_of(found), uid=meta.uid_of(found))

    async def _patch_volumes_attached(self, name: str) -> None:
        node = self.nodes.get("", name)
        if node is None:
            return
        attached = sorted(
            attachments.unique_name(volume)
            for each in self.attachments.by_index(BY_ATTACHED_NODE, name)
            if attachments.is_attached(each) and not self._is_going(each)
            if (volume := self.volumes.get("", _volume_of(each))) is not None and "csi" in volume["spec"]
        )
        reported = [each["name"] for each in meta.nested(node, "status", "volumesAttached", default=())]
        if attached == sorted(reported):
            return
        listed = [{"name": each, "devicePath": ""} for each in attached]
        patch = {"metadata": {"uid": meta.uid_of(node)}, "status": {"volumesAttached": listed}}
        await self.client.patch(NODES, name, patch, "", "merge", "status")

    def _is_going(self, found: Object) -> bool:
        return meta.is_deleting(found) or meta.name_of(found) in self.detaching

    def _report_refusals(self, key: str, users: list[Object], refused: Mapping[str, str]) -> None:
        before = self.told.get(key, set())
        for pod in users:
            why = refused.get(meta.uid_of(pod))
            if why is not None and meta.uid_of(pod) not in before:
                self.record(pod, WARNING, "FailedAttachVolume", why)
        if refused:
            self.told[key] = set(refused)
        else:
            self.told.pop(key, None)

    # ---- events

    def _enqueue_volume_of_claim(self, claim: Object) -> None:
        if volume := meta.nested(claim, "spec", "volumeName"):
            self.queue.add(volume)

    def _enqueue_volumes_of_pod(self, pod: Object) -> None:
        for key in claim_keys(pod):
            if (claim := self.claims.get(*meta.split_key(key))) is not None:
                self._enqueue_volume_of_claim(claim)

    def _enqueue_volumes_of_driver(self, driver: Object) -> None:
        for volume in self.volumes.by_index(BY_DRIVER, meta.name_of(driver)):
            self.enqueue(volume)

    def _node_seen(self, node: Object) -> None:
        name = meta.name_of(node)
        self.queue.add(NODE + name)
        for each in self.attachments.by_index(BY_ATTACHED_NODE, name):
            self.queue.add(_volume_of(each))
        for pod in self.pods.by_index(pods.BY_NODE, name):
            self._enqueue_volumes_of_pod(pod)

    def _node_changed(self, old: Object, new: Object) -> None:
        """Enqueue an updated node and its volumes if the change matters for attachments, unlike a heartbeat."""
        if _attach_relevant_fields(old) != _attach_relevant_fields(new):
            self._node_seen(new)

    def _attachment_seen(self, found: Object) -> None:
        if self.attachments.get("", meta.name_of(found)) is None:
            self.detaching.discard(meta.name_of(found))
        self.queue.add(_volume_of(found))
        self.queue.add(NODE + found["spec"]["nodeName"])

    def _attachment_changed(self, old: Object, new: Object) -> None:
        self._attachment_seen(new)
        name = _volume_of(new)
        if attachments.is_attached(new) and not attachments.is_attached(old):
            text = f'AttachVolume.Attach succeeded for volume "{name}"'
            self._record_on_pods(new, NORMAL, "SuccessfulAttachVolume", text)
        problem = meta.nested(new, "status", "attachError", "message")
        if problem and problem != meta.nested(old, "status", "attachError", "message"):
            text = f'AttachVolume.Attach failed for volume "{name}" : {problem}'
            self._record_on_pods(new, WARNING, "FailedAttachVolume", text)

    def _record_on_pods(self, found: Object, type_: EventType, reason: str, text: str) -> None:
        volume = self.volumes.get("", _volume_of(found))
        for pod in self._pods_using(volume) if volume is not None else ():
            if meta.nested(pod, "spec", "nodeName") == found["spec"]["nodeName"]:
                self.record(pod, type_, reason, text)


def _on_any_change(informer: Informer, seen: Callable[[Object], None]) -> None:
    informer.add_handler(seen, lambda _, new: seen(new), seen)


def _may_use(pod: Object, claim: Object) -> bool:
    """Tell whether the pod names the claim, or owns it as that of an ephemeral volume."""
    volumes = meta.nested(pod, "spec", "volumes", default=())
    names = (meta.nested(each, "persistentVolumeClaim", "claimName") for each in volumes)
    return meta.name_of(claim) in names or meta.is_controlled_by(claim, pod)


def _volume_of(found: Object) -> str:
    name: str = meta.nested(found, "spec", "source", "persistentVolumeName", default="")
    return name


def _attach_relevant_fields(node: Object) -> tuple[object, ...]:
    status = node.get("status") or {}
    return (
        meta.annotations(node).get(attachments.MANAGED),
        meta.nested(node, "spec", "taints"),
        meta.condition_is_true(node, "Ready"),
        status.get("volumesInUse"),
        status.get("volumesAttached"),
    )
