"""The tools are tested with the launcher's fixtures."""

from tests.cluster.conftest import home, sim, two_cores_without_fsync, utc, virtual_time

__all__ = ["home", "sim", "two_cores_without_fsync", "utc", "virtual_time"]
