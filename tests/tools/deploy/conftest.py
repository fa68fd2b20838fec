"""A project whose cluster is a real API server in this process, with a Helm that is played."""

import io
import itertools
import json
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import urlsplit

import pytest

from balsa_launcher import client
from balsa_launcher.cluster_file.description import Chart
from balsa_launcher.errors import ClusterError
from balsa_launcher.home import Home
from balsa_launcher.lifecycle.contents import manifests, tools
from balsa_launcher.lifecycle.contents.objects import Key, Objects
from balsa_launcher.lifecycle.progress import Progress
from balsa_tools.deploy import applying, converge, helm, inventory
from balsa_tools.deploy.doubts import Doubts
from tests.control_plane.apiserver.local import Local
from tests.support import builders

_NUMBERS = itertools.count()


class Killed(BaseException):
    """The command ends here, and writes nothing more."""


class Project:
    """`agrees` is the user's answer to every question. `intercept` sees each request after the server.
    `works` stands for the wait, and `doubts` for what was found in the files."""

    def __init__(self, api: Local, directory: Path, patch: pytest.MonkeyPatch) -> None:
        self.api = api
        self.directory = directory
        self.home = Home(directory)
        self.namespace = f"n{next(_NUMBERS)}"
        self.agrees = False
        self.asked = []
        self.intercept = lambda *_: None
        self.is_killed = False
        self.warnings = []
        access = SimpleNamespace(spec=SimpleNamespace(server=str), api_context=None, kept_connections=dict)
        self.objects = Objects(access, lambda _: None, self.warnings.append)
        self.helm = Helm(self)
        self.works = lambda _: True
        self.doubts = Doubts()
        self.wait = None
        self.deletions = []
        self.builds = {}
        save = inventory.Inventory.save
        patch.setattr(inventory.Inventory, "save", lambda it: self.is_killed or save(it))
        patch.setattr(client, "request", self._request)
        patch.setattr(tools, "run", self.helm.run)
        patch.setattr(helm, "_helm_version", helm._helm_version.__wrapped__)
        api.create("/api/v1/namespaces", builders.namespace(self.namespace))

    def make(self, kind: str, name: str, version: str = "v1", **fields) -> dict:
        return builders.build(version, kind, name, has_spec=False, namespace=self.namespace, **fields)

    def chart(self, *objects: dict, name: str = "db", hooks: tuple = ()) -> Chart:
        (source := self.directory / f"chart{next(_NUMBERS)}").mkdir()
        (source / "rendered").write_text(json.dumps({"objects": objects, "hooks": hooks}))
        return Chart(name, str(source), self.namespace)

    def up(self, *listed: dict | Chart, file: str | None = "balsa.yaml", **options) -> list[str]:
        """Converge, and return the lines that are printed, without their times."""
        out = io.StringIO()
        path = file and self.directory / file
        self.is_killed = False
        if path:
            path.touch()
        charts = converge.previews([item for item in listed if isinstance(item, Chart)])
        plain = [manifests.Manifest(Path("a.yaml"), item) for item in listed if isinstance(item, dict)]
        progress = Progress(out, 0)
        self.printed = out.getvalue
        progress.done = progress.say
        with inventory.opened(self.home, path, progress) as known:
            run = applying.Run(
                self.home,
                self.objects,
                known,
                progress,
                lambda it: self.asked.append(it) or self.agrees,
                self.doubts,
                lambda _: self.builds,
                **options,
            )
            self.run = run
            converge.converge(run, charts, plain, lambda _: None, self.works, self.wait)
        lines = out.getvalue().replace(f"chart {self.namespace}/", "chart ").splitlines()
        return [line.strip() for line in lines if not line.endswith(" applied")]

    def uid(self, obj: dict) -> str | None:
        """Return the UID of an object that exists, and is not being deleted."""
        metadata = (self.objects.find(obj) or {}).get("metadata", {})
        return None if "deletionTimestamp" in metadata else metadata.get("uid")

    def by_hand(self, obj: dict) -> dict:
        """Make an object anew, as somebody else."""
        self.objects.delete(obj)
        return self.objects.apply(obj, "kubectl")[0]

    def kill(self) -> None:
        self.is_killed = True
        raise Killed

    def _request(self, method, url, _context, body=None, headers=None, kept=None, warn=None):
        if method == "DELETE" and body:  # no garbage collector would finish it
            self.deletions.append(body)
            body = body.replace(b"Foreground", b"Background").replace(b"Orphan", b"Background")
        answer = self.api.request(method, url.removesuffix("?"), body, headers)
        for text in answer.warnings if warn else ():
            warn(text.split('"')[1])
        return self.intercept(method, urlsplit(url)) or (answer.status, answer.raw)


class Helm:
    """It does to the cluster what Helm would. A chart is a directory with its objects in the file `rendered`,
    where RANDOM stands for a generated value."""

    def __init__(self, project: Project) -> None:
        self.project = project
        self.version = "v4.2.0"
        self.flags = []
        self.before_applying = lambda: None
        self.releases: dict[str, list[dict]] = {}

    def run(self, _what, _program, verb, *words, **_):
        flags = dict(word.partition("=")[::2] for word in words)
        if verb == "version":
            return self.version.encode()
        name, *source = words[words.index("--") + 1 :]
        history = self.releases.setdefault(name, [])
        while history and not self.project.uid(self._secret(name)):
            history.pop()
        if source:
            rendered = json.loads(Path(source[0], "rendered").read_text())
            rendered = json.loads(json.dumps(rendered).replace("RANDOM", f"{next(_NUMBERS):08}"))
            text = "\n---\n".join(map(json.dumps, rendered["objects"]))
            if verb == "template":
                return f"Pulled: example/db:1\nDigest: sha256:0\n{text}".encode()
            return json.dumps(self._upgrade(name, rendered, text, flags)).encode()
        if not history:
            raise ClusterError("helm fails: Error: release: not found")
        if verb == "history":
            return json.dumps(
                [{"revision": record["version"], **record["info"]} for record in history]
            ).encode()
        if verb == "uninstall":
            self._delete(self.releases.pop(name)[-1:], [])
            return b""
        return json.dumps(history[int(flags["--revision"]) - 1]).encode()

    def _upgrade(self, name: str, rendered: dict, text: str, flags: dict) -> dict:
        history = self.releases[name]
        if history and history[-1]["info"]["status"].startswith("pending"):
            raise ClusterError("helm fails: another operation is in progress")
        began = history[0]["info"]["first_deployed"] if history else str(next(_NUMBERS))
        info = {"status": "pending-upgrade", "first_deployed": began}
        hooks = [{"events": ["pre-upgrade"], "manifest": json.dumps(hook)} for hook in rendered["hooks"]]
        made = {
            "version": len(history) + 1,
            "info": info,
            "manifest": text,
            "hooks": hooks,
            **rendered | {"hooks": hooks},
        }
        made |= {"apply_method": "ssa"} if self.version >= "v4" else {}
        if "--dry-run" in flags:
            return made
        history.append(made)
        self.flags = list(flags)
        self.project.objects.apply(self._secret(name))
        try:
            self.before_applying()
            for obj in (*rendered["hooks"], *rendered["objects"]):
                self.project.objects.apply(helm.marked(obj, f"{self.project.namespace}/{name}"), "helm")
        except ClusterError:
            info["status"] = "failed"
            raise
        dropped = (obj for it in history[:-1] for obj in it["objects"])
        kept = [obj for obj in dropped if helm.is_kept(self.project.objects.find(obj) or obj)]
        self._delete(history[:-1], rendered["objects"] + kept)
        for record in history:
            record["info"]["status"] = "superseded"
        info |= {"status": "deployed", "description": flags.get("--description", "Install complete")}
        return made

    def _delete(self, revisions: list[dict], kept: list[dict]) -> None:
        for obj in (obj for it in revisions for obj in it["objects"]):
            if Key.of(obj) not in map(Key.of, kept) and not helm.is_kept(obj):
                self.project.objects.delete(obj)

    def _secret(self, name: str) -> dict:
        return self.project.make("Secret", f"sh.helm.release.v1.{name}.v{len(self.releases[name])}")


@pytest.fixture(scope="module")
def api(tmp_path_factory):
    with Local(tmp_path_factory.mktemp("api"), "--disable-admission-plugins=ServiceAccount") as made:
        yield made


@pytest.fixture
def project(api, tmp_path, monkeypatch) -> Project:
    return Project(api, tmp_path, monkeypatch)
