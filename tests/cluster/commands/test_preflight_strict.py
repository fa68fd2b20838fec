"""`--strict` says at the start which limits this machine cannot enforce."""

from unittest.mock import Mock

import pytest

from cluster.commands import preflight
from cluster.commands.doctor import cgroups
from cluster.commands.doctor.finding import Finding
from cluster.home import Home
from cluster.host import description


@pytest.mark.parametrize(
    ("chosen", "but", "warns"),
    [
        ({"strict": "on"}, ("no CPU limits",), True),
        ({"strict": "on"}, (), False),
        ({}, ("no CPU limits",), False),
    ],
)
def test_missing_cgroups_are_reported_under_strict(tmp_path, monkeypatch, chosen, but, warns):
    monkeypatch.setattr(description, "describe", description.Host)
    monkeypatch.setattr(cgroups, "examine", lambda _: iter([Finding("cgroups", "none", but)]))
    preflight.check(Home(tmp_path), None, chosen, (), progress := Mock())
    assert any("no CPU limits" in call.args[0] for call in progress.warn.call_args_list) is warns
