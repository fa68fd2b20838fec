"""The released name of `tests.failover.balsa`."""

from tests.failover.balsa import *  # noqa: F403
