"""What the pytest fixtures undo in the store, and which store they lead to, in a pytest run of its own."""

import os
import shutil
import subprocess
import sys

import pytest

INNER = """
import os
import subprocess

import pytest

from balsa_cluster.store import connect


def ctl(*words):
    command = ["etcdctl", "--dial-timeout=30s", "--command-timeout=30s", *words]
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def state():
    keys = ctl("get", "--prefix", "app/"), ctl("get", "--from-key", "zz")
    return keys, ctl("user", "list"), ctl("role", "list"), ctl("user", "get", "ann"), ctl("role", "get", "app")


def enable_authentication():
    ctl("user", "add", "root:secret")
    ctl("user", "grant-role", "root", "root")
    ctl("auth", "enable")


def is_authentication_on():
    try:
        ctl("--user=nobody:wrong", "get", "a")
    except subprocess.CalledProcessError:
        return True
    return False


@pytest.fixture(scope="module")
def shared(FIXTURE):
    lease = ctl("lease", "grant", "600").split()[1]
    for words in ("put app/a 1", "put app/c 3", f"put app/leased 1 --lease={lease}", "user add ann:first"):
        ctl(*words.split())
    for words in ("role add app", "role grant-permission app read app/a", "user grant-role ann app"):
        ctl(*words.split())
    yield {"lease": lease, "state": state()}
    assert "app/a" in ctl("get", "app/a")


@pytest.fixture(scope="class")
def authentication(shared):
    enable_authentication()


def change_everything(shared):
    shared["new lease"] = ctl("lease", "grant", "600").split()[1]
    ctl("lease", "revoke", shared["lease"])
    for words in (
        *("put app/a 2", "put app/b 2", "del app/c", "put zzz 1", "put ! 1", "user add bob:x", "role add other"),
        *("user del ann", "user add ann:second", "role grant-permission app readwrite app/a"),
    ):
        ctl(*words.split())


def check_restored(shared):
    assert "expired" in ctl("lease", "timetolive", shared["new lease"])
    assert "app/leased" in ctl("lease", "timetolive", "--keys", shared["lease"])


def test_changes(shared):
    change_everything(shared)
    enable_authentication()


def test_they_are_undone(shared, FIXTURE):
    check_restored(shared)
    assert state() == shared["state"]
    assert not is_authentication_on()
    with connect() as store:
        assert store.get("app/a").text == "1"
        assert store.get("!") is None
    assert os.environ["BALSA_HOME"] == FIXTURE.environment["BALSA_HOME"]


def test_flags_take_precedence_over_the_variables(shared):
    flags = [f"--{name.lower()}={os.environ['ETCDCTL_' + name]}" for name in ("ENDPOINTS", "CACERT", "CERT", "KEY")]
    assert "app/a" in ctl(*flags, "get", "app/a")


@pytest.mark.usefixtures("authentication")
class TestWithAuthentication:
    def test_changes(self, shared):
        shared["state"] = state()
        change_everything(shared)
        ctl("auth", "disable")

    def test_they_are_undone(self, shared):
        check_restored(shared)
        assert state() == shared["state"]
        assert is_authentication_on()
        assert ctl("--user=ann:first", "get", "app/a", "--print-value-only") == "1\\n"


def test_the_last_one_does_not_use_the_store():
    pass
"""


@pytest.mark.parametrize("fixture", ["balsa_store_cluster", "balsa_cluster"])
def test_keys_leases_and_users_are_undone_in_the_store_of_the_fixture(tmp_path, fixture):
    (tmp_path / "test_inner.py").write_text(INNER.replace("FIXTURE", fixture))
    of_developer = {"ETCDCTL_ENDPOINTS": "unix:///dev/null/own", "ETCDCTL_USER": "me:mine"}
    options = ["-q", "-p", "no:cacheprovider", "--balsa-small", "--balsa-up=--nodes 0", "--basetemp=t"]
    done = subprocess.run(
        [sys.executable, "-m", "pytest", *options],
        cwd=tmp_path,
        env=os.environ | of_developer,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout
    assert "6 passed" in done.stdout


WITHOUT_INHERITED_VARIABLES = """
import shlex
import subprocess

from balsa_cluster.store import connect


def test_clients(FIXTURE):
    exported = dict(word.split("=", 1) for word in shlex.split(FIXTURE.balsa("env")) if "=" in word)
    flags = [f"--{name.lower()}={exported['ETCDCTL_' + name]}" for name in ("ENDPOINTS", "CACERT", "CERT", "KEY")]
    subprocess.run(["FULL_PATH", "--command-timeout=30s", *flags, "put", "a", "1"], check=True)
    assert subprocess.check_output(["etcdctl", "--command-timeout=30s", "get", "a"]) == b"a\\n1\\n"
    with connect(timeout_s=30) as store:
        assert store.get("a").text == "1"
"""


@pytest.mark.parametrize("fixture", ["balsa_store_cluster", "balsa_cluster"])
def test_etcdctl_can_be_run_by_its_full_path_with_flags(tmp_path, fixture):
    inner = WITHOUT_INHERITED_VARIABLES.replace("FIXTURE", fixture)
    (tmp_path / "test_inner.py").write_text(inner.replace("FULL_PATH", shutil.which("etcdctl")))
    options = ["-q", "-p", "no:cacheprovider", "--balsa-small", "--balsa-up=--nodes 0", "--basetemp=t"]
    done = subprocess.run(
        [sys.executable, "-m", "pytest", *options], cwd=tmp_path, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout
