import pytest

from balsa_store.alarms import explained


@pytest.mark.parametrize(
    ("error", "cause"),
    [
        ("memberID:7 alarm:CORRUPT ", "the keys of m1 differ"),
        ("memberID:255 alarm:CORRUPT ", "the keys of member ff differ"),
        ("memberID:0 alarm:CORRUPT ", "no majority agrees"),
    ],
)
def test_the_corrupt_alarm_names_its_member(error, cause):
    assert cause in explained(error, {7: "m1"})


def test_other_errors_speak_for_themselves():
    assert explained("memberID:7 alarm:NOSPACE ", {7: "m1"}) is None
    assert explained("etcdserver: no leader", {}) is None
