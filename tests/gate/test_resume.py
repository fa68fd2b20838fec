"""A run can be limited to some jobs, or to those that have not passed on this commit."""

import pytest

from tests.gate import __main__ as gate
from tests.gate.jobs import Job


def test_only_jobs_that_passed_on_the_same_clean_commit_are_left_out(tmp_path, monkeypatch):
    git = {"status": [], "rev-parse": ["one"]}
    jobs = [Job(command, ["sh", "-c", f"echo {command} >>ran; {command}"]) for command in ("true", "false")]
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("sys.argv", ["gate", "gate", "--resume"])
    monkeypatch.setattr(gate, "_git", lambda verb, *_: git[verb])
    monkeypatch.setattr(gate.jobs, "gate", lambda _: jobs)
    monkeypatch.setattr(gate.signal, "signal", lambda *_: None)

    def ran():
        (tmp_path / "ran").write_text("")
        assert gate.main() == 1
        return sorted((tmp_path / "ran").read_text().split())

    assert [ran(), ran()] == [["false", "true"], ["false"]]
    with monkeypatch.context() as patch:
        patch.setattr("sys.argv", ["gate", "gate", "--only=true"])
        patch.setattr(gate.jobs, "gate", lambda _: [Job("true", ["false"])])
        assert gate.main() == 1
    assert ran() == ["false", "true"]
    git["rev-parse"] = ["two"]
    assert ran() == ["false", "true"]
    git["status"] = ["M a.py"]
    with pytest.raises(SystemExit, match="commit your changes"):
        gate.main()


@pytest.mark.parametrize(
    ("only", "expected"),
    [("node", ["node"]), ("node*", ["node-rootless", "node"]), ("docs,check", ["check", "docs"])],
)
def test_jobs_are_chosen_by_name(only, expected, monkeypatch, capsys):
    monkeypatch.setattr("sys.argv", ["gate", "full", "--list", f"--only={only}"])
    assert gate.main() == 0
    assert capsys.readouterr().out.split() == expected


def test_an_unknown_job_is_refused(monkeypatch, capsys):
    monkeypatch.setattr("sys.argv", ["gate", "full", "--list", "--only=node,nod"])
    with pytest.raises(SystemExit):
        gate.main()
    assert "no job is called nod;" in capsys.readouterr().err
