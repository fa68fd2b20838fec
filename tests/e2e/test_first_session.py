"""What a person types on the first day, pasted into a shell in a directory of any name."""

import os
import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.project import ROOT, Project, missing, needs_a_shell

SIZE = "--stores 3 --apiservers 1 --schedulers 1 --controller-managers 1 --nodes 2"
_CONSOLE = "".join(
    re.findall(r"^```console\n(.*?)^```", (ROOT / "README.md").read_text(), re.MULTILINE | re.DOTALL)
)
FIRST_SESSION = (
    (ROOT / "docs/guides/installation.md")
    .read_text()
    .partition("### Check the installation")[2]
    .partition("\n## ")[0]
)
SESSION = "".join(re.findall(r"^```\n(.*?)^```", FIRST_SESSION, re.MULTILINE | re.DOTALL))


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Project]:
    needs_a_shell()
    made = Project(tmp_path_factory.mktemp("first"))
    output = made.type(f".venv/bin/balsa up {SIZE}")
    assert "export KUBECONFIG=" in output
    try:
        yield made
    finally:
        made.run(".venv/bin/balsa down")
    assert not made.home.is_running()


@pytest.fixture
def unstarted(tmp_path: Path) -> Iterator[Project]:
    yield (made := Project(tmp_path))
    made.run(".venv/bin/balsa down")


def test_the_readme_needs_no_kubectl_and_prints_what_it_shows(unstarted: Project) -> None:
    """`make up` is replaced by what it runs after the installation, which the full run tries too."""
    commands = "".join(re.findall(r"^\$ (.*\n)", _CONSOLE, re.MULTILINE))
    # The guide's benchmark of a failover uses this cluster, to save the start of another.
    failover = "balsa bench api-create --fault 'kill store leader' --seconds 6"
    commands = commands.replace("balsa down", f"{failover}\nbalsa down")
    # The watch needs time to connect before the failover, and must not outlive a command that fails.
    commands = commands.replace(" &\n", " &\ntrap 'kill $(jobs -p) 2>/dev/null || true' EXIT\n/bin/sleep 2\n")
    path = os.pathsep.join(
        folder for folder in os.get_exec_path() if not os.path.lexists(Path(folder, "kubectl"))
    )
    output = unstarted.type(f"PATH={shlex.quote(path)}\n{commands.replace('make up', '.venv/bin/balsa up')}")
    # This project's `balsa` runs `python -m`, so the store knows the client by another name.
    shown = re.sub(r"(?m)^\$ .*\n", "", _CONSOLE).replace("balsa (pid", "… (pid")
    assert missing(shown, output) == [], output
    assert re.search(r"^api-create.* 0  -$", output, re.MULTILINE), f"requests failed:\n{output}"
    without_errors = re.findall(r"^ +([135]) +16 .*s +0  ", output, re.MULTILINE)
    assert without_errors == ["1", "3", "5"], f"requests failed:\n{output}"


@pytest.mark.core
def test_the_session(project: Project) -> None:
    output = project.type(SESSION)
    assert "Directory listing for /" in output
    assert "killed store-" in output
    assert "deployment/web has all its 6 pods available" in output
    address = "$(kubectl get service web -o jsonpath='{.spec.clusterIP}')"
    script = f'export KUBECONFIG="$PWD/.balsa/kubeconfig"; .venv/bin/balsa net curl "http://{address}:8080/"'
    assert "Directory listing for /" in project.type(script)


def test_below_the_project(project: Project) -> None:
    (project.directory / "src" / "deep").mkdir(parents=True)
    balsa = "../../.venv/bin/balsa"
    output = project.type(
        f"{balsa} status; {balsa} why node/node-1; {balsa} logs node-1; {balsa} store status", "src/deep"
    )
    assert "controller-manager-1" in output
    assert "node/node-1 has been ready" in output
    assert output.count("https://127.0.0.1:") >= 3
    refused = project.run(f"{balsa} down --delete", "src/deep")
    assert refused.returncode == 1
    assert project.home.is_running()


def test_what_was_printed_can_be_pasted(project: Project) -> None:
    output = project.type(".venv/bin/balsa up")
    export = next(line.strip() for line in output.splitlines() if "export KUBECONFIG" in line)
    assert "node-1" in project.type(f"{export}\nkubectl get nodes")
    assert "node-1" in project.type('eval "$(.venv/bin/balsa env)"; kubectl get nodes')


def test_a_lost_kubeconfig(project: Project) -> None:
    project.home.kubeconfig.unlink()
    assert "leader" in project.type(".venv/bin/balsa status; .venv/bin/balsa why node/node-1")
    output = project.type(
        'export KUBECONFIG="$(.venv/bin/balsa kubeconfig)"; kubectl --context balsa get nodes'
    )
    assert "node-1" in output


USERS_OWN = """# written by hand
apiVersion: v1
kind: Config
clusters: [{name: prod, cluster: {server: 'https://127.0.0.1:9'}}]  # far away
users: [{name: me, user: {token: "0123"}}]
contexts:
- {name: prod, context: {cluster: prod, user: me}}
current-context: prod
"""


def test_merged_into_the_users_own(project: Project) -> None:
    config = project.user / ".kube" / "config"
    config.parent.mkdir(exist_ok=True)
    real = project.user / "dotfiles"
    real.write_text(USERS_OWN)
    config.symlink_to(real)
    output = project.type(".venv/bin/balsa kubeconfig --merge; kubectl get nodes")
    assert "to switch back: kubectl config use-context prod" in output
    assert "node-1" in output
    assert config.is_symlink()
    assert real.with_name("dotfiles.before-balsa").read_text() == USERS_OWN
    path = "{.users[?(@.name=='me')].user.token}"
    own = project.type(f'kubectl config view --raw -o jsonpath="{path}"')
    assert own == "0123"
    config.unlink()
    config.write_text("contexts: [")
    refused = project.run(".venv/bin/balsa kubeconfig --merge")
    assert refused.returncode == 1
    assert "the file was not changed" in refused.stdout
    assert config.read_text() == "contexts: ["
    assert [lock.name for lock in config.parent.glob("*.lock")] == []


def test_the_end(project: Project) -> None:
    """The context goes with its cluster, and nothing of it is left."""
    (project.user / ".kube" / "config").write_text(USERS_OWN)
    project.type(".venv/bin/balsa kubeconfig --merge")
    output = project.type(".venv/bin/balsa down --delete")
    assert "deleted the cluster" in output
    assert "still there" not in output
    assert not project.home.root.exists()
    assert project.type("kubectl config get-contexts -o name") == "prod\n"
