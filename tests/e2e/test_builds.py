"""From a Dockerfile to a running application, with the real Buildah in an image of this machine's programs.

tests/peers/builds/test_buildkit.py repeats these tests with BuildKit, which no distribution of the gate packages.
"""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import urllib.request
from pathlib import Path

import pytest

from tests.e2e.builds_support import SMALL, user_of
from tests.e2e.project import ROOT, missing
from tests.node.images import registry as registries
from tests.node.images.build import Image, layer
from tests.support.ports import free_port
from tests.support.waiting import stretched, until
from tests.tools.builder import images


@pytest.fixture(scope="module")
def user(tmp_path_factory):
    yield from user_of(images.BUILDER, images.builder_layers(), tmp_path_factory.mktemp("builds"))


AS_PEOPLE_WRITE = """\
# syntax=docker/dockerfile:1
ARG BASE
FROM ${BASE} AS first
ARG WHO=nobody
WORKDIR /out
COPY . .
RUN --mount=type=secret,id=token --mount=type=secret,id=key --mount=type=cache,target=/cache <<END
echo "hello $WHO$https_proxy" > greeting
cat /run/secrets/token /run/secrets/key | wc -c > secret-bytes
echo run >> /cache/runs && wc -l < /cache/runs > runs
END

FROM busybox AS wanted
COPY --from=first --chown=1000:1000 /out /out
USER 1000
RUN id -u > /out/uid && grep -w $(hostname) /etc/hosts

FROM busybox
RUN false
"""


@pytest.mark.core
def test_a_build_as_people_write_it(user, tmp_path):
    for name, text in {
        "kept": "1",
        "token": "planted-token",
        ".dockerignore": "token\n.d*\nDockerfile",
    }.items():
        (tmp_path / name).write_text(text)
    flags = ("--target=wanted", "--build-arg=BASE=busybox", "--build-arg=WHO", "--secret=id=key,env=KEY")
    flags += (f"--secret=id=token,src={tmp_path}/token",)
    variables = {"WHO": "you", "KEY": "planted-key", "https_proxy": "http://127.0.0.1:9"}
    assert "✓ built made" in user.build(tmp_path, AS_PEOPLE_WRITE, *flags, **variables)
    expected = {"greeting": "hello youhttp://127.0.0.1:9\n", "secret-bytes": "24\n", "uid": "1000\n"}
    assert user.files() == expected | {"kept": "1", "runs": "1\n"}
    (tmp_path / "kept").write_text("2")
    user.build(tmp_path, AS_PEOPLE_WRITE, *flags, **variables)
    assert user.files() == expected | {"kept": "2", "runs": "2\n"}
    found = subprocess.run(
        ["grep", "-rlsD", "skip", "planted-", user.store], capture_output=True, check=False
    )
    assert not found.stdout
    assert "<none>" not in user.ids()


def test_unchanged_layers_stay_and_a_replaced_base_counts(user, tmp_path):
    dockerfile = "FROM base:1\nRUN cat /proc/sys/kernel/random/uuid > /out/random\nCOPY a /out/\n"
    user.load("base:1", images.shell_layer(), layer(("out/base", b"old")))
    (tmp_path / "a").write_text("1")
    user.build(tmp_path, dockerfile)
    before = [(layer, layer.stat().st_ctime_ns) for layer in user.layers()[:-1]]
    (tmp_path / "a").write_text("2")
    user.build(tmp_path, dockerfile)
    assert [(layer, layer.stat().st_ctime_ns) for layer in user.layers()[:-1]] == before
    user.load("base:1", images.shell_layer(), layer(("out/base", b"new")))
    user.build(tmp_path, dockerfile)
    assert (user.files()["base"], user.files()["a"]) == ("new", "2")


def test_private_images_by_tag_and_digest_wherever_a_dockerfile_names_one(user, tmp_path):
    with registries.in_a_thread() as registry:
        registry.password = "planted-password"
        base = Image([images.shell_layer(), layer(("out/a", b"a"))], {"Env": ["PATH=/bin", "OF_BASE=d"]})
        copied, mounted = (registry.push(f"{it}:1", Image([layer((it, it.encode()))])) for it in "bc")
        dockerfile = (
            f"FROM {registry.push('a:1', base)}@{base.digest}\nCOPY --from={copied} /b /out/\n"
            f"RUN --mount=type=bind,from={mounted},target=/m cp /m/c /out/ && printf $OF_BASE > /out/d\n"
        )
        assert f"the build of made needs {registry.host}/" in user.build(tmp_path, dockerfile, status=1)
        login = {registry.host: {"username": "me", "password": registry.password}}
        (user.directory / "config.json").write_text(json.dumps({"auths": login}))
        user.build(tmp_path, dockerfile)
    assert user.files() == {letter: letter for letter in "abcd"}
    user.balsa("image", "tag", copied, "other:1")
    user.build(tmp_path, "FROM scratch\nCOPY --from=other:1 /b /out/\n")
    assert user.files() == {"b": "b"}


def test_a_failed_build_shows_its_step_without_secrets_and_changes_nothing(user, tmp_path):
    before = user.ids()
    step = "RUN --mount=type=secret,id=KEY cat /run/secrets/KEY; echo ' is wrong' >&2; exit 3"
    output = user.build(tmp_path, f"FROM busybox\n{step}\n", "--secret=id=KEY", status=1, KEY="planted-key")
    assert re.search(rf"the build of made has failed:\n  .*2/2. {re.escape(step)}\n", output), output
    assert "at Dockerfile:2" in output
    assert "*** is wrong" in output
    assert user.ids() == before


def test_a_killed_build_leaves_no_process_and_the_next_one_works(user, tmp_path):
    def sleeps() -> bool:
        return not subprocess.run(
            ["pgrep", "-f", "^sleep 86399"], capture_output=True, check=False
        ).returncode

    (tmp_path / "Dockerfile").write_text("FROM busybox\nRUN sleep 86399\n")
    with user.start("image", "build", "-t", "made", tmp_path) as process:
        try:
            until(sleeps, "the step runs", timeout_s=60)
        finally:
            process.kill()
    until(lambda: not sleeps(), "the step has ended")
    user.build(tmp_path, "FROM busybox\nRUN mkdir /out && ip -o route > /out/routes\n")
    assert user.files() == {"routes": ""}  # BALSA_OFFLINE holds for the steps too


def test_a_credential_helper_runs_as_the_user_and_its_failure_is_told(user, tmp_path):
    (helper := tmp_path / "docker-credential-mock").write_text(
        '#!/bin/sh\necho "no agent for $(id -u)"; exit 1\n'
    )
    helper.chmod(0o755)
    with registries.in_a_thread() as registry:
        registry.password = "unknown"
        (tmp_path / "config.json").write_text(json.dumps({"credHelpers": {registry.host: "mock"}}))
        variables = {"DOCKER_CONFIG": str(tmp_path), "PATH": f"{os.environ['PATH']}:{tmp_path}"}
        output = user.balsa("image", "pull", f"{registry.host}/a:1", status=1, **variables)
    assert f"docker-credential-mock has failed: 'no agent for {os.getuid()}'" in output


@pytest.mark.timeout(400)
def test_the_guides_application_follows_its_edits(user, tmp_path):
    def printed(text: str, times: int = 1) -> None:
        until(log.read_text, text, wanted=lambda output: output.count(text) >= times, timeout_s=40)

    def edit(name: str, old: str, new: str) -> None:
        (project / name).write_text((project / name).read_text().replace(old, new))

    def answer() -> str:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}", timeout=stretched(10)) as got:
            return got.read().decode().split()[0]

    project = shutil.copytree(ROOT / "examples/hello", tmp_path / "p")
    port = free_port()
    log = tmp_path / "log"
    edit("balsa.yaml", "8080", str(port))
    user.load("python:3.15-slim", images.python_layer())
    with log.open("w") as out, user.start("up", "--watch", *SMALL, out=out, cwd=project) as watching:
        try:
            printed("watching for edits")
            assert answer() == "Hello"
            edit("web/app.py", "Hello", "Welcome")
            printed("answers again")
            assert answer() == "Welcome"
            edit("web/Dockerfile", "COPY app.py", "COPY missing.py")
            printed(" COPY missing.py")
            edit("web/app.py", "import sys", "import sys sys")
            edit("web/Dockerfile", "missing.py", "app.py")
            printed("/web] SyntaxError")
            edit("k8s/hello.yaml", "service: {name: hello", "service: {name: helo")
            printed("service/helo, which does not exist")
            assert answer() == "Welcome"
            edit("k8s/hello.yaml", "helo", "hello")
            edit("web/app.py", "Welcome", "Again")
            edit("web/app.py", "sys sys", "sys")
            printed("answers again", 2)
            watching.send_signal(signal.SIGINT)
            assert (watching.wait(stretched(30)), answer()) == (0, "Again")
        finally:
            watching.kill()
            print(log.read_text())
            user.balsa("down", "--now", "--delete")
    shown = re.search(
        r"^\$ balsa up --watch\n(.*?)^```", (ROOT / "docs/guides/building.md").read_text(), re.M | re.S
    )
    assert missing(shown[1], log.read_text()) == []


@pytest.mark.timeout(400)
def test_the_guides_chart_is_deployed_changed_and_rolled_back(user, tmp_path):
    if not (shutil.which("helm") and shutil.which("kubectl")):
        pytest.skip("helm or kubectl is not installed")
    guide = (ROOT / "docs/guides/building.md").read_text()
    section = guide.partition("## Deploy a chart")[2].partition("\n##")[0]
    script = "".join(re.findall(r"^```sh\n(.*?)^```", section, re.M | re.S)).replace("8080", str(free_port()))
    user.load("python:3.15-slim", images.python_layer())
    variables = {"HOME": str(tmp_path), "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"}
    try:
        typed = subprocess.run(
            ["bash", "-ec", script],
            cwd=ROOT,
            env=user.environment | variables,
            capture_output=True,
            text=True,
        )
    finally:
        user.balsa("down", "--now", "--delete")
    assert typed.returncode == 0, typed.stdout + typed.stderr
    greetings = re.findall(r"\w+ from a pod", typed.stdout)
    assert greetings == re.findall(r"# (\w+ from a pod)", script)
    assert len(greetings) == 3
