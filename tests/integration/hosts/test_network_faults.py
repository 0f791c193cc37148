"""One of three ingesters is partitioned, or its traffic is delayed. No push is rejected or delayed, no acknowledged
push is lost or duplicated, and the ingester catches up by itself.
"""

from collections.abc import Callable

import pytest

from tests.support.hosts.durations import CUT_SECONDS, DELAY_SECONDS
from tests.support.hosts.fleet import Fleet
from tests.support.hosts.traffic import Traffic, assert_pushes_unaffected

pytestmark = [pytest.mark.integration, pytest.mark.alone]

SLOW_MS, JITTER_MS = 200, 100


def cut_both_ways(fleet: Fleet, traffic: Traffic) -> None:
    with fleet.network.cuts(("ingester-0", "redis"), ("redis", "ingester-0")):
        traffic.goes_on(CUT_SECONDS)


def deaf(fleet: Fleet, traffic: Traffic) -> None:
    """The ingester can send but not receive."""
    with fleet.network.cuts(("redis", "ingester-1")):
        traffic.goes_on(CUT_SECONDS)


def mute(fleet: Fleet, traffic: Traffic) -> None:
    """The ingester can receive, but its packets are lost."""
    with fleet.network.cuts(("ingester-2", "redis")):
        traffic.goes_on(CUT_SECONDS)


def slow(fleet: Fleet, traffic: Traffic) -> None:
    with (
        fleet.network.slow("ingester-0", "redis", SLOW_MS, JITTER_MS),
        fleet.network.slow("redis", "ingester-0", SLOW_MS, JITTER_MS),
    ):
        traffic.goes_on(DELAY_SECONDS)


def cut_from_the_data(fleet: Fleet, traffic: Traffic) -> None:
    """The ingester cannot reach the catalogue or the bucket."""
    with fleet.network.cuts(("ingester-1", "data"), ("data", "ingester-1")):
        traffic.goes_on(CUT_SECONDS)


@pytest.mark.parametrize(
    "trouble", [cut_both_ways, deaf, mute, slow, cut_from_the_data], ids=lambda trouble: trouble.__name__
)
@pytest.mark.release
def test_a_network_fault_affects_no_push(fleet: Fleet, trouble: Callable[[Fleet, Traffic], None]) -> None:
    assert_pushes_unaffected(fleet, trouble)
