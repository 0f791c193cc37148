"""One ingester of three is cut off, or hears or is heard late: no push is refused or waits for it, nothing acknowledged
is lost or counted twice, and the ingester catches up by itself.
"""

from __future__ import annotations

from collections.abc import Callable

import pytest

from tests.support.hosts.durations import CUT_SECONDS, DELAY_SECONDS
from tests.support.hosts.fleet import Fleet
from tests.support.hosts.traffic import Traffic, assert_pushes_unaffected

pytestmark = [pytest.mark.integration, pytest.mark.alone, pytest.mark.timeout(1200)]

SLOW_MS, JITTER_MS = 200, 100


def cut_both_ways(fleet: Fleet, traffic: Traffic) -> None:
    with fleet.network.cuts(("ingester-0", "redis"), ("redis", "ingester-0")):
        traffic.goes_on(CUT_SECONDS)


def deaf(fleet: Fleet, traffic: Traffic) -> None:
    """It can send and does not hear."""
    with fleet.network.cuts(("redis", "ingester-1")):
        traffic.goes_on(CUT_SECONDS)


def mute(fleet: Fleet, traffic: Traffic) -> None:
    """It can hear and what it sends is lost."""
    with fleet.network.cuts(("ingester-2", "redis")):
        traffic.goes_on(CUT_SECONDS)


def slow(fleet: Fleet, traffic: Traffic) -> None:
    with (
        fleet.network.slow("ingester-0", "redis", SLOW_MS, JITTER_MS),
        fleet.network.slow("redis", "ingester-0", SLOW_MS, JITTER_MS),
    ):
        traffic.goes_on(DELAY_SECONDS)


def cut_from_the_data(fleet: Fleet, traffic: Traffic) -> None:
    """It cannot reach the catalogue or the bucket."""
    with fleet.network.cuts(("ingester-1", "data"), ("data", "ingester-1")):
        traffic.goes_on(CUT_SECONDS)


@pytest.mark.parametrize(
    "trouble", [cut_both_ways, deaf, mute, slow, cut_from_the_data], ids=lambda trouble: trouble.__name__
)
def test_no_push_notices(fleet: Fleet, trouble: Callable[[Fleet, Traffic], None]) -> None:
    assert_pushes_unaffected(fleet, trouble)
