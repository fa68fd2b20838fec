"""The fixtures of these tests."""

from tests.support.virtual_time import pytest_asyncio_loop_factories, virtual_time  # noqa: F401
