"""Virtual time, members of the store in it, and feature gates."""

from collections.abc import Callable, Iterator

import pytest

from balsa_control_plane.api import feature_gates, version
from tests.store.members import in_process
from tests.store.tls_files import tls
from tests.support.virtual_time import pytest_asyncio_loop_factories, virtual_time

__all__ = ["in_process", "pytest_asyncio_loop_factories", "tls", "virtual_time"]


@pytest.fixture
def gates() -> Iterator[Callable[..., None]]:
    """Let a test set `--feature-gates` and the emulated release of its own process."""

    def choose(text: str, minor: int = version.MINOR) -> None:
        feature_gates.choose(feature_gates.chosen(text), minor)

    yield choose
    feature_gates.choose({})
