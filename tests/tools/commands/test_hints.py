"""Suggested commands name the user's cluster, and the user's own text stays as it is."""

import sys

import pytest

from balsa_launcher.wording import verbatim
from balsa_tools.commands import hints, message_stream, selection


@pytest.fixture(autouse=True)
def _named(monkeypatch):
    monkeypatch.setattr(selection, "typed_name", "two")
    monkeypatch.setattr(selection, "exported_name", "")
    monkeypatch.setattr(hints, "program", lambda: "balsa")


@pytest.mark.parametrize(
    "text",
    [
        "`balsa --name two restore` brings it back",
        "run `balsa --name two store compact 7`, and then `balsa --name two store alarm disarm`",
        "balsa --name two down && balsa --name two up",
        'eval "$(balsa --name two env)"  # for etcdctl',
        "the node's pods didn't start: balsa --name two why node/a, or the pods' logs",
        "replay: balsa --name two chaos --fault 'kill store' -- ./test.sh --name x",
        "`balsa --name two status` shows one cluster, and `balsa down --all` stops all",
    ],
)
def test_a_suggestion_gets_the_name_once(text):
    assert hints.as_typed(text.replace(" --name two", "")) == hints.as_typed(text) == text


@pytest.mark.parametrize(
    "text",
    [
        "to start a copy: balsa up --name copy --from file",
        "to delete it: BALSA_HOME='/a b' balsa down --delete",
        "balsa join 192.0.2.1:7443 --token a",
        "balsa run --from file -- kubectl get pods",
        "balsa store --data-dir=a",
        "balsa ls",
        "usage: balsa store put",
        "there is no snapshot 'balsa up'",
        'the value "please run balsa up now" is invalid',
        "   | a pod's log says `balsa up`",
    ],
)
def test_other_text_stays(text):
    assert hints.as_typed(text) == text


def test_a_name_in_the_environment_counts_too(monkeypatch):
    monkeypatch.setattr(selection, "typed_name", "")
    monkeypatch.delenv("BALSA_HOME", raising=False)
    monkeypatch.setenv("BALSA_NAME", "three")
    selection.note_environment()
    assert hints.as_typed("balsa restore") == "balsa --name three restore"


@pytest.mark.parametrize(("prints_data", "first"), [(False, "balsa --name two up"), (True, "balsa up")])
def test_any_message_is_rewritten_but_no_data(capsys, prints_data, first):
    with message_stream.naming_cluster(prints_data=prints_data):
        print("balsa up", flush=True)
        sys.stdout.buffer.write(b"balsa down\n")
        print("balsa status", file=sys.stderr)
        print("balsa why", file=verbatim(sys.stderr))
    assert capsys.readouterr() == (f"{first}\nbalsa down\n", "balsa --name two status\nbalsa why\n")


@pytest.mark.parametrize(
    ("text", "printed"),
    [
        ("`balsa down --delete` removes it", "`BALSA_HOME='/a b' balsa down --delete` removes it"),
        ("balsa up --cluster-reset", "BALSA_HOME='/a b' balsa up --cluster-reset"),
        ("balsa store compact 7", "BALSA_HOME='/a b' balsa store compact 7"),
        ("kubectl -n shop delete pod a", "kubectl --kubeconfig '/a b/kubeconfig' -n shop delete pod a"),
        (
            "balsa save f && balsa down --delete && balsa up",
            " && ".join(f"BALSA_HOME='/a b' balsa {each}" for each in ("save f", "down --delete", "up")),
        ),
        ("`balsa down`, kubectl get pods", "`balsa down`, kubectl get pods"),
        ("BALSA_HOME=/c balsa down --delete", "BALSA_HOME=/c balsa down --delete"),
        ("  | kubectl delete pod a", "  | kubectl delete pod a"),
    ],
)
def test_a_command_that_changes_data_names_its_cluster(monkeypatch, text, printed):
    monkeypatch.setenv("BALSA_HOME", "/a b")
    monkeypatch.setattr(selection, "typed_name", "")
    assert hints.as_typed(text) == printed
    assert hints.with_cluster_name(text) == printed
    assert hints.as_typed(printed) == printed
