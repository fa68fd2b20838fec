"""`tests/support/same_code.py` overlooks docstrings and comments, and nothing else."""

import pytest

from tests.support.same_code import code_of

SOURCE = 'def f():\n    """Old."""\n    return "text"  # old\n'


@pytest.mark.parametrize(
    ("changed", "is_same"),
    [
        pytest.param(SOURCE.replace("Old", "New"), True, id="docstring"),
        pytest.param(SOURCE.replace("# old", "# new"), True, id="comment"),
        pytest.param('"""Added."""\ndef f():\n    return "text"\n', True, id="docstrings added and deleted"),
        pytest.param(SOURCE.replace("text", "other"), False, id="message"),
        pytest.param(SOURCE.replace("f()", "g()"), False, id="name"),
        pytest.param(SOURCE + "    f()\n", False, id="call"),
    ],
)
def test_only_code_counts_as_a_difference(changed: str, is_same: bool) -> None:
    assert (code_of(changed) == code_of(SOURCE)) is is_same
