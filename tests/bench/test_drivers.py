"""Every name that `make bench` took in a release leads to a driver."""

from __future__ import annotations

import os
from importlib import import_module
from unittest import mock

import pytest

from balsa_compat import hook

with mock.patch.dict(os.environ), mock.patch.object(hook, "leave_out"):  # the package sets up its own process
    from bench import drivers, sizes
    from bench.apiserver import layers

RELEASED = """
after-load agreement apiserver apiserver-layers baseline-apiserver baseline-idle baseline-stall baseline-start
baseline-start-brief baseline-store baseline-sweep busy-rollout ceilings cluster-growth cluster-largest
cluster-load dashboard definitions dns egress envtest failover growth idle image-pods images ingress journal kit
loads machine-loss machines many-machines peers-apiserver peers-store performance-page pods saved scale
scheduling service-changes service-changes-userspace services snapshot startup store store-go store-go-large
store-go-requests store-go-start store-large-requests store-memory store-requests store-stall store-steady sweep
way-out writes
"""
NAMES = {*drivers.DRIVERS, *RELEASED.split(), *RELEASED.replace("baseline-", "former-").split()}
PROFILE = """\
         9 function calls in 0.800 seconds

   ncalls  tottime  percall  cumtime  percall filename:lineno(function)
        2    0.300    0.150    0.600    0.300 /store/balsa/control_plane/apiserver/http1/wire.py:7(write)
      4/1    0.100    0.025    0.100    0.100 /store/balsa/control_plane/apiserver/http1/connection.py:9(serve)
        1    0.100    0.100    0.100    0.100 /store/balsa/store/client/channel.py:3(send)
        1    0.200    0.200    0.200    0.200 {built-in method orjson.dumps}
"""


@pytest.mark.parametrize("name", sorted(NAMES))
def test_a_name_leads_to_functions_that_exist(name: str) -> None:
    places = [drivers.DRIVERS[each][0].partition(":") for each, _ in drivers.called(name)]
    assert places
    assert all(callable(getattr(import_module(module), function or "run")) for module, _, function in places)


@pytest.mark.parametrize("name", sorted(each for each in NAMES if each.startswith(("baseline-", "former-"))))
def test_the_name_of_a_baseline_driver_chooses_a_baseline(name: str) -> None:
    assert all(variables["BENCH_BASELINE"] for _, variables in drivers.called(name))


def test_a_name_without_a_driver_is_refused() -> None:
    with pytest.raises(LookupError, match="no such driver: scales"):
        drivers.called("scales")


def test_a_trial_shrinks_sizes_but_not_to_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("BENCH_SCALE", "0.01")
    assert [sizes.scaled(5000), sizes.scaled(10), sizes.scaled(10, least=2)] == [50, 1, 2]


def test_a_profile_divides_all_cpu_time_among_folders() -> None:
    assert layers.shares(PROFILE, cpu_s=1.0) == pytest.approx(
        {
            "control_plane/apiserver/http1/": 0.4,
            "store/client/": 0.1,
            "libraries and C functions": 0.2,
            "functions too small to be listed": 0.1,
            "event loop and sockets": 0.2,
        }
    )
