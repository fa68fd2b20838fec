"""Which of a pod's or a user's credentials fit a repository."""

import hashlib
import json
import os
import subprocess
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import pytest

from balsa_node.images import credentials
from balsa_node.images.credentials import Credentials
from balsa_node.images.node_view import NodeView

ENTRY = {"username": "u", "password": "p"}
KNOWN = Credentials("u", "p")
SECRET = {"namespace": "shop", "name": "pull", "uid": "1"}


@pytest.mark.parametrize(
    ("key", "fits"),
    [
        ("r.test", True),
        ("*.test", True),
        ("r.test/team", True),
        ("r.test/team/shop", True),
        ("r.test/tea", False),
        ("r.test/team/shop/more", False),
        ("r.test:5000", False),
        ("r", False),
    ],
)
def test_a_key_covers_its_host_and_whole_parts_of_a_path(key: str, fits: bool) -> None:
    assert credentials.lookup([{"auths": {key: ENTRY}}], "r.test/team/shop") == ([KNOWN] if fits else [])


@pytest.mark.parametrize("entry", ["text", None, {}, {"auth": "a"}])
def test_an_entry_that_says_nothing_is_passed_over(entry: object) -> None:
    assert credentials.lookup([{"auths": {"r.test": entry}}], "r.test/a") == []


@pytest.mark.parametrize("metadata", [SECRET, SECRET | {"uid": ""}], ids=["a Secret", "one without a UID"])
def test_no_author_can_pass_a_secret_off_as_another(metadata: dict) -> None:
    def fingerprints(document: dict, of: dict) -> set[str]:
        return set(credentials.lookup([credentials.from_secret(document, of)], "r.test/a")[0].fingerprints)

    theirs = credentials.from_secret({"auths": {"r.test": ENTRY}}, other := SECRET | {"uid": "2"})
    forged = fingerprints(theirs | {"auths": {"r.test": {"username": "guess"}}}, metadata)
    assert forged.isdisjoint(fingerprints(theirs, other))
    assert len(forged) == (2 if metadata["uid"] else 1)


@pytest.mark.parametrize(
    ("config", "domain", "helpers", "found"),
    [
        (
            {"credHelpers": {"r.test": "own"}, "credsStore": "all"},
            "r.test",
            False,
            Credentials("own", "r.test"),
        ),
        ({"credsStore": "all"}, "r.test", False, None),
        ({"credsStore": "all"}, "docker.io", True, Credentials("all", credentials.DOCKER_HUB)),
        ({"credsStore": "<token>"}, "r.test", True, Credentials(identity_token="r.test")),
        ({"credsStore": "missing"}, "r.test", True, None),
        ({}, "r.test", True, None),
        ([], "r.test", True, None),
    ],
    ids=["the registry's own", "not asked", "Docker Hub", "a token", "not installed", "none", "no object"],
)
def test_which_credential_helper_is_asked(
    tmp_path: Path, monkeypatch, config, domain, helpers, found
) -> None:
    def run(command: list[str], input: bytes, **_: object) -> SimpleNamespace:
        """Answer with the program's name as the user, and the server as the password."""
        if (name := command[0].removeprefix("docker-credential-")) == "missing":
            raise FileNotFoundError
        return SimpleNamespace(stdout=json.dumps({"Username": name, "Secret": input.decode()}).encode())

    monkeypatch.setattr(subprocess, "run", run)
    (tmp_path / "config.json").write_text(json.dumps(config))
    documents = credentials.of_user(domain, helpers, {"HOME": str(tmp_path), "DOCKER_CONFIG": str(tmp_path)})
    assert credentials.lookup(documents, f"{domain}/a") == ([found] if found else [])
    assert sum("auths" in document for document in documents) == bool(found)


@pytest.mark.parametrize(
    ("output", "reported"),
    [
        (b"gpg: no agent\n", ["docker-credential-pass has failed: 'gpg: no agent'"]),
        (b"credentials not found in native keychain\n", []),
        (b'{"Secret": "planted"}', []),
    ],
)
def test_a_helpers_failure_is_told_but_never_its_answer(
    tmp_path: Path, monkeypatch, output, reported
) -> None:
    def run(command: list[str], **_: object) -> None:
        raise subprocess.CalledProcessError(1, command, output, b"")

    monkeypatch.setattr(subprocess, "run", run)
    (tmp_path / "config.json").write_text('{"credsStore": "pass"}')
    assert (
        credentials.troubles(credentials.of_user("a.test", True, {"DOCKER_CONFIG": str(tmp_path)}))
        == reported
    )


@pytest.fixture
def helper(tmp_path: Path, monkeypatch):
    """Return the place on the PATH of the user's credential helper, and a function that lists its troubles."""
    (tmp_path / "config.json").write_text('{"credsStore": "pass"}')
    monkeypatch.setenv("PATH", str(tmp_path))
    environment = {"DOCKER_CONFIG": str(tmp_path), "HOME": str(tmp_path)}
    return SimpleNamespace(
        program=tmp_path / "docker-credential-pass",
        troubles=lambda: credentials.troubles(credentials.of_user("a.test", True, environment)),
    )


@pytest.mark.parametrize(
    ("exists", "error", "problem"),
    [
        (True, PermissionError(13, "Permission denied"), "cannot be run (Permission denied)"),
        (False, PermissionError(13, "Permission denied"), "cannot be run (No such file or directory)"),
        (True, subprocess.CalledProcessError(1, "", b"", b"locked"), "has failed: 'locked'"),
    ],
)
def test_why_a_helper_gives_no_answer(helper, monkeypatch, exists, error, problem) -> None:
    if exists:
        helper.program.touch()
    monkeypatch.setattr(subprocess, "run", mock.Mock(side_effect=error))
    assert helper.troubles() == [f"docker-credential-pass {problem}"]


@pytest.mark.parametrize(
    ("ids", "euid", "owner_of_root", "mode", "runs_as"),
    [
        ("1 100000 65536\n0 1000 1", 0, 65534, 0o755, ["1000", "1000"]),
        ("0 0 4294967295", 0, 65534, 0o755, []),
        ("0 1000 1", 0, 0, 0o755, []),
        ("0 1000 1", 7, 65534, 0o755, []),
        ("0 1000 1", 0, 65534, 0o644, []),
    ],
    ids=["rootless", "real root", "a container's root", "no root", "no program"],
)
def test_a_helper_runs_as_the_user(helper, monkeypatch, ids, euid, owner_of_root, mode, runs_as) -> None:
    helper.program.touch(mode)
    system = SimpleNamespace(read_text=lambda: ids, stat=lambda: SimpleNamespace(st_uid=owner_of_root))
    path = mock.Mock(
        wraps=Path, side_effect=lambda *it: system if it[0] in ("/", "/proc/self") else Path(*it)
    )
    with monkeypatch.context() as patch:
        patch.setattr(credentials, "Path", path)
        patch.setattr(os, "geteuid", lambda: euid)
        patch.setattr(subprocess, "run", run := mock.Mock(return_value=SimpleNamespace(stdout=b"{}")))
        helper.troubles()
    assert run.call_args.args[0][-4:] == [*runs_as, "docker-credential-pass", "get"]


@pytest.mark.parametrize("key", [credentials.DOCKER_HUB, "index.docker.io", "docker.io"])
def test_the_keys_of_docker_hubs_helper(tmp_path: Path, monkeypatch, key: str) -> None:
    answer = SimpleNamespace(stdout=b'{"Username": "u", "Secret": "p"}')
    monkeypatch.setattr(subprocess, "run", mock.Mock(return_value=answer))
    (tmp_path / "config.json").write_text(json.dumps({"credHelpers": {key: "own"}}))
    documents = credentials.of_user("docker.io", False, {"DOCKER_CONFIG": str(tmp_path)})
    assert credentials.lookup(documents, "docker.io/a/b") == [KNOWN]


@pytest.mark.parametrize("auth", ["dTpwcA==", "dTpwcA", "dTpwcA==\n"])
def test_an_auth_may_lack_its_padding(auth: str) -> None:
    assert credentials.lookup([{"auths": {"r.test": {"auth": auth}}}], "r.test/a") == [Credentials("u", "pp")]


@pytest.mark.parametrize("auth", ["a", "bm8gY29sb24="], ids=["no base64", "no colon"])
def test_a_login_that_cannot_be_decoded_is_named_with_its_secret(auth: str) -> None:
    secret = credentials.from_secret({"auths": {"r.test": {"auth": auth}, "*.test": ENTRY}}, SECRET)
    (remark,) = credentials.unreadable([secret], "r.test/a")
    assert "the login for r.test in the Secret shop/pull" in remark


@pytest.mark.parametrize(
    ("key", "repository", "in_secret", "of_user"),
    [
        ("r.test/tea", "r.test/team/shop", True, False),
        ("https://r.test/v2/team", "r.test/team/shop", True, True),
        ("https://r.test/artifactory/api", "r.test/team/shop", False, True),
        ("https://r.test.other/a", "r.test/team/shop", False, False),
        ("https://index.docker.io/v1/access-token", "docker.io/team/shop", False, False),
        ("r.*", "r.test:5000/shop", False, False),
        ("*.test:5000", "r.test:5000/shop", True, True),
    ],
)
def test_the_kubelet_and_docker_match_keys_differently(key, repository, in_secret, of_user) -> None:
    document = {"auths": {key: ENTRY}}
    assert bool(credentials.lookup([credentials.from_secret(document, SECRET)], repository)) == in_secret
    assert bool(credentials.lookup([document], repository)) == of_user


def test_logins_in_a_variable_are_used_but_never_quoted(tmp_path: Path) -> None:
    def documents(text: str) -> list:
        return credentials.of_user("r.test", True, {"HOME": str(tmp_path), "DOCKER_AUTH_CONFIG": text})

    assert credentials.lookup(documents(json.dumps({"auths": {"r.test": ENTRY}})), "r.test/a") == [KNOWN]
    for text in ('{"auths": planted', "[]"):
        (trouble,) = credentials.troubles(documents(text))
        assert trouble == "DOCKER_AUTH_CONFIG was skipped, because it is not a JSON object"


def test_a_registry_token_is_read_and_has_a_fingerprint_of_its_own() -> None:
    found = credentials.lookup([{"auths": {"r.test": {"registrytoken": "t"}}}], "r.test/a")
    assert found == [Credentials(registry_token="t")]
    assert found[0].fingerprint != Credentials(registry_token="u").fingerprint


def test_the_fingerprints_that_an_image_store_has_recorded_still_match() -> None:
    assert KNOWN.fingerprint == hashlib.sha256(b'["u", "p", ""]').hexdigest()


@pytest.mark.parametrize("entry", ["text", {}, {"auth": "dTpw"}])
def test_only_an_auth_that_cannot_be_decoded_is_reported(entry: object) -> None:
    assert list(credentials.unreadable([{"auths": {"r.test": entry}}], "r.test/a")) == []


def test_an_auth_that_cannot_be_decoded_is_reported_with_its_secret() -> None:
    document = {"auths": {"r.test": {"auth": "a"}}}
    reports = credentials.unreadable([document, credentials.from_secret(document, SECRET)], "r.test/a")
    assert [report.partition(" was skipped")[0] for report in reports] == [
        "the login for r.test",
        "the login for r.test in the Secret shop/pull",
    ]


def test_a_node_uses_the_first_login_file_that_can_be_read(tmp_path: Path) -> None:
    (tmp_path / "config.json").write_text("{")
    (tmp_path / ".dockercfg").write_text(json.dumps({"r.test": ENTRY}))
    documents = credentials.of_node(NodeView({"/var/lib/kubelet": str(tmp_path)}))
    assert credentials.lookup(documents, "r.test/a") == [KNOWN]
