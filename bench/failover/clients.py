"""The released name of `tests.failover.clients`."""

from tests.failover.clients import *  # noqa: F403
