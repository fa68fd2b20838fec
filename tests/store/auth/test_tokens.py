"""The fault `expire-token` ends only the logins that came before it."""

import pytest

from balsa_store.auth.tokens import TokenTable, digest


@pytest.mark.parametrize(("issued_until", "is_dropped"), [(9, False), (10, True), (11, True)])
def test_a_token_expires_by_the_time_of_its_login(issued_until, is_dropped):
    table = TokenTable()
    table.assign("ann", digest("token"), now=10)
    assert table.user("token", now=12) == "ann"
    assert not table.expire("unknown", issued_until)
    assert table.expire("token", issued_until) is is_dropped
    assert table.user("token", now=13) == (None if is_dropped else "ann")
