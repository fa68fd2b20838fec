"""The result of a run is masked as a whole, and its files are for the user alone."""

import dataclasses
from types import SimpleNamespace

from balsa_store.client.request_record import Client, Operation, Request
from balsa_tools.chaos.results.outcome import Outcome
from balsa_tools.chaos.results.verdicts import FAILED, LogLine, Verdict
from balsa_tools.evidence.mask import BY_SYNTAX
from balsa_tools.evidence.masked_result import masked
from balsa_tools.report import files
from balsa_tools.sweep import masking, outcome
from balsa_tools.sweep.baseline import Difference


def test_every_text_is_masked_except_the_replay_command():
    original = Outcome(1, 0.0, replay="balsa chaos --app 'shop --password=kept'")
    request = Request(0.0, 0.0, "store-1", Client(""), "Put", (Operation("put", b"/a?password=hunter2"),))
    original.verdicts.append(Verdict(FAILED, "exited", [request], log=[LogLine(0.0, 1, "password: hunter2")]))
    original.reached["AWS_SECRET=hunter2"] = 1
    result = masked(original, BY_SYNTAX)
    assert "hunter2" not in str(dataclasses.asdict(result))
    assert result.replay == original.replay
    assert original.verdicts[0].log[0].text == "password: hunter2"
    assert result.verdicts[0].result is FAILED


def test_a_sweep_masks_the_values_of_secrets_but_keeps_the_names_that_accept_matches():
    difference = Difference("differs", "configmap/postgres", "data.url", 'data.url is "postgres"')
    finding = outcome.Deviation(
        "kill@1", "kill", "", [difference], [], "logged in as postgres", "--only kill@1"
    )
    observer = SimpleNamespace(secret_values={b"postgres"})
    (result,) = masking.for_output(outcome.Outcome(0.0, "operator", findings=[finding]), [observer]).findings
    assert result.log == "logged in as ***"
    assert result.differences[0].text == 'data.url is "***"'
    assert result.signatures == finding.signatures


def test_a_report_is_private_even_if_an_earlier_one_was_not(tmp_path):
    earlier = tmp_path / "earlier.html"
    earlier.write_text("a longer text")
    earlier.chmod(0o644)
    for path in (earlier, tmp_path / "new.html"):
        files.write(path, "text")
        assert path.read_text() == "text"
        assert path.stat().st_mode & 0o777 == 0o600
