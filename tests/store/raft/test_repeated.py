"""A warning that repeats is logged once a minute, with its count."""

from unittest.mock import Mock, call

from balsa_store.raft.network import repeated


def test_a_repeated_warning_is_counted_and_another_one_is_logged():
    log = Mock()
    warnings = repeated.RepeatedWarnings(
        log, iter([0, 1, 2, repeated.REMIND_S, repeated.REMIND_S + 1]).__next__
    )
    for peer in "aabaa":
        warnings.warn("refused", peer=peer)
    expected = [call("refused", peer="a"), call("refused", peer="b"), call("refused", peer="a", times=3)]
    assert log.warning.call_args_list == expected


def test_the_oldest_warning_is_forgotten(monkeypatch):
    monkeypatch.setattr(repeated, "_MAX_WARNINGS", 2)
    log = Mock()
    warnings = repeated.RepeatedWarnings(log, lambda: 0.0)
    for peer in "abacab":
        warnings.warn("refused", peer=peer)
    assert [logged.kwargs["peer"] for logged in log.warning.call_args_list] == list("abcb")
