"""The token bucket of `--kube-api-qps` and `--kube-api-burst`."""

from balsa_control_plane.client.throttle import TokenBucket
from tests.control_plane.virtual_clock import VirtualClock


def test_a_burst_passes_and_the_rest_waits_its_turn() -> None:
    clock = VirtualClock()
    clock.freeze(7)
    bucket = TokenBucket(4, 2, clock)
    assert [bucket.take_s() for _ in range(4)] == [0, 0, 0.25, 0.5]
    clock.freeze(0.625)
    assert bucket.take_s() == 0.125
    clock.freeze(100)
    assert [bucket.take_s() for _ in range(3)] == [0, 0, 0.25]
