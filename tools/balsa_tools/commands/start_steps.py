"""Prepares and executes the plan of `start_plan`. The code for a step is imported only if a plan has it."""

from contextlib import closing
from typing import Protocol, assert_never

from balsa_base.program.suggestion import Balsa
from balsa_launcher import stop
from balsa_launcher.client import ClusterClient, PollingClient
from balsa_launcher.errors import ServiceMissing
from balsa_launcher.home import Home
from balsa_launcher.lifecycle import up
from balsa_launcher.lifecycle.access import kept_access
from balsa_launcher.lifecycle.changing import removed_settings
from balsa_launcher.lifecycle.progress import Progress
from balsa_launcher.lifecycle.starting import restored_members, shared_paths
from balsa_launcher.state import project_link, spec_file
from balsa_launcher.supervisor import owner
from balsa_tools.commands import contents, preflight, start_plan
from balsa_tools.commands.contents import Contents
from balsa_tools.commands.project_file import Consent
from balsa_tools.commands.start_plan import Act, Plan, Project, Request

# A running cluster that lacks a service still gets the cluster file, which may be the remedy.
_DESPITE_MISSING_SERVICE = (Act.RECORD_FILE, Act.UNSHARE_PATHS, Act.DEPLOY, Act.CHECK_IMAGES)


class Watcher(Protocol):
    """`balsa up --watch`, which continues after a failed build, and stops waiting at a newer edit."""

    def build(self, progress: Progress) -> None: ...

    def is_superseded(self) -> bool: ...


def prepare(home: Home, request: Request, listed: Contents) -> Plan:
    """Observe, and return the plan for a request. This changes nothing. Raises ClusterError."""
    described = request.described
    project = Project(
        listed.manifests, contents.has_applied(home, described), contents.deletions(home, described, listed)
    )
    return start_plan.plan(request, up.prepare(home, request.change), project)


def start(home: Home, request: Request, progress: Progress) -> Contents:
    """Prepare and execute a plan without a question. Return what the cluster file lists. Raises ClusterError."""
    listed = Contents(request.described)
    consent = Consent(home, None, request.described, must_ask=False)
    Execution(home, prepare(home, request, listed), listed, consent, progress).run()
    return listed


class Execution:
    def __init__(
        self,
        home: Home,
        plan: Plan,
        listed: Contents,
        consent: Consent,
        progress: Progress,
        watcher: Watcher | None = None,
    ) -> None:
        self._home = home
        self._plan = plan
        self._request = plan.request
        self._listed = listed
        self._consent = consent
        self._progress = progress
        self._watcher = watcher
        self._was_running = False  # just before the steps of the cluster
        self._missing_service: ServiceMissing | None = None

    def run(self) -> None:
        """Raises ClusterError."""
        for step in self._plan.before:
            self._take(step.act)
        self._was_running = self._home.is_running()
        try:
            up.execute(self._home, self._plan.cluster, self._progress, exec_=self._request.exec_)
        except ServiceMissing as error:
            self._missing_service = error
            for step in self._plan.after:
                if self._was_running and step.act in _DESPITE_MISSING_SERVICE:
                    self._take(step.act)
            raise
        for step in self._plan.after:
            self._take(step.act)

    def _take(self, act: Act) -> None:
        home = self._home
        described = self._request.described
        match act:
            case Act.CLAIM:
                self._claim()
            case Act.CHECK_MACHINE:
                self._check_machine()
            case Act.REPLACE_STORE:
                self._replace_store()
            case Act.RESET_STORE:
                self._reset_store()
            case Act.FETCH_IMAGES | Act.BUILD_IMAGES | Act.REMOVE_OLD_BUILDS:
                self._change_images(act)
            case Act.CHECK_PORTS:
                self._check_ports()
            case Act.RECORD_FILE:
                self._consent.record()
                removed_settings.record(home, described)
            case Act.UNSHARE_PATHS:
                shared_paths.forget(home, self._progress)
            case Act.DEPLOY:
                self._deploy()
            case Act.CHECK_IMAGES:
                self._check_images()
            case Act.WARN_OF_WORKLOADS:
                self._warn_of_workloads()
            case Act.FINISH_RESTORE:
                restored_members.finish(home)
            case Act.FREE_LEASES:
                self._free_leases()
            case Act.AWAIT_OWN_NODE:
                self._await_own_node()
            case Act.SET_AUTOSTART:
                set_autostart(home, self._request.autostart, "cluster")
            case Act.CHECK_ACCESS:
                kept_access.require_none(*spec_file.existing(home), self._progress)
            case _:
                assert_never(act)

    def _client(self) -> ClusterClient:
        return ClusterClient(*spec_file.existing(self._home))

    def _claim(self) -> None:
        removed_settings.record_early(self._home, self._request.described)
        if self._request.links_state:
            for orphan in () if self._home.root.exists() else project_link.orphans_of(self._home):
                stop.stop(
                    orphan, now=True
                )  # Until it notices that its link is gone, it writes into the new cluster.
                print(f"an earlier cluster of this folder is kept in {orphan.root}; see `{Balsa('ls')}`")
            project_link.provide(self._home)
        owner.choose(self._home, self._request.owner_pid)

    def _check_machine(self) -> None:
        change = self._request.change
        awaited = self._listed.objects if self._request.wait_s else ()
        chosen = {**change.preferred_ranges, **change.chosen}
        preflight.check(self._home, self._plan.cluster.stored, chosen, awaited, self._progress)

    def _replace_store(self) -> None:
        from balsa_tools.saved import restore

        request = self._request
        assert request.backup is not None  # Only a request with a backup has this step.
        restore.in_place(
            self._home,
            request.backup,
            request.change,
            self._progress,
            may_replace=request.cluster_reset,
            skip_hash_check=request.skip_hash_check,
        )

    def _reset_store(self) -> None:
        from balsa_launcher.lifecycle.members import store_reset
        from balsa_launcher.machines import recovery

        _, spec = spec_file.existing(self._home)
        if spec.role.is_server:
            recovery.reset(self._home, self._progress)
        else:
            store_reset.reset(self._home, spec, self._progress)

    def _change_images(self, act: Act) -> None:
        from balsa_tools.commands.image import wanted

        described = self._request.described
        if act is Act.FETCH_IMAGES:
            wanted.fetch(self._home, spec_file.completed(self._plan.cluster.wanted), described.images)
        elif act is Act.REMOVE_OLD_BUILDS:
            wanted.remove_old_builds(self._home)
        elif self._watcher is not None:
            self._watcher.build(self._progress)
        else:
            wanted.build(self._home, described.builds, self._progress)

    def _check_ports(self) -> None:
        from balsa_tools.commands import application

        running = spec_file.load(self._home) if self._home.is_running() else None
        application.check_ports(running, self._plan.cluster.wanted, self._progress)

    def _deploy(self) -> None:
        with closing(PollingClient(*spec_file.existing(self._home))) as client:
            contents.deploy(
                client,
                self._request.described,
                self._listed,
                self._progress,
                self._consent,
                wait_s=self._request.wait_s,
                delete_data=self._request.delete_data,
                is_superseded=self._watcher.is_superseded if self._watcher else lambda: False,
                missing_service=self._missing_service,
            )

    def _check_images(self) -> None:
        if self._was_running:
            check = contents.image_check(
                self._client(), self._request.described, self._listed, self._progress
            )
            check.run([], is_settled=True)

    def _warn_of_workloads(self) -> None:
        from balsa_tools.deploy import waiting

        for warning in waiting.warnings(self._client()):
            self._progress.warn(warning)

    def _free_leases(self) -> None:
        from balsa_launcher.machines import recovery

        recovery.free_leases(self._home)

    def _await_own_node(self) -> None:
        from balsa_launcher.machines import member

        if why := member.start(self._home, self._progress):
            self._progress.warn(f"{why}; the node keeps trying")


def set_autostart(home: Home, is_wanted: bool | None, what: str) -> None:
    """Install or remove the systemd unit of a cluster or a node. With None, only update one that exists."""
    from balsa_launcher.machines import autostart

    if is_wanted is None:
        if outcome := autostart.refresh(home):
            print(outcome)
    elif is_wanted:
        print(autostart.enable(home, what))
    else:
        autostart.disable(home)
        print(f"the {what} does not start after a reboot")
