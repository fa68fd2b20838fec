"""`--strict` says at the start which limits this machine cannot enforce."""

from unittest.mock import Mock

import pytest

from balsa_launcher.home import Home
from balsa_launcher.host import description
from balsa_tools.commands import preflight
from balsa_tools.commands.doctor import cgroups
from balsa_tools.commands.doctor.finding import Finding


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
