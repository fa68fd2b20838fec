import pytest

from balsa_tools.past import journals


@pytest.fixture(autouse=True)
def every_warning_is_new():
    journals.warn.cache_clear()
