"""The released name of `tests.support.failover.clients`."""

from tests.support.failover.clients import *  # noqa: F403
