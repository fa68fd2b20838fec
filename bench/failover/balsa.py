"""The released name of `tests.support.failover.balsa`."""

from tests.support.failover.balsa import *  # noqa: F403
