"""One host loses power or has a wrong clock, or all ingesters restart in turn. No push is rejected or delayed, no
acknowledged push is lost or duplicated, and the ingester catches up by itself.
"""

from collections.abc import Callable

import pytest

from tests.support.cases import for_release
from tests.support.hosts.durations import CUT_SECONDS
from tests.support.hosts.fleet import INGESTERS, Fleet
from tests.support.hosts.traffic import Traffic, assert_pushes_unaffected
from tests.support.hosts.wrong_clock import wrong_clock

pytestmark = [pytest.mark.integration, pytest.mark.alone]

SKEW_SECONDS = 60


def power_lost(fleet: Fleet, traffic: Traffic) -> None:
    """A zone's host disappears silently, and returns with its disk intact."""
    fleet.power_off("ingester-1")
    traffic.goes_on(CUT_SECONDS)
    fleet.power_on("ingester-1")
    fleet.start_ingester("ingester-1")


def rolling_restart(fleet: Fleet, traffic: Traffic) -> None:
    """Stop each ingester as a service manager does, and wait for it to return before stopping the next."""
    for ingester in INGESTERS:
        assert fleet.stop(ingester) == 0
        fleet.start_ingester(ingester)
        fleet.wait_until_whole()
        traffic.wait_for_more(10)


@pytest.mark.parametrize("trouble", [power_lost, *for_release(rolling_restart)], ids=lambda trouble: trouble.__name__)
def test_a_host_fault_affects_no_push(fleet: Fleet, trouble: Callable[[Fleet, Traffic], None]) -> None:
    assert_pushes_unaffected(fleet, trouble)


@pytest.mark.parametrize(
    ("host", "skew_seconds"),
    [
        pytest.param("ingester-2", SKEW_SECONDS, id="an ingester ahead"),
        pytest.param("web", -SKEW_SECONDS, id="web late"),
    ],
)
@pytest.mark.release
def test_a_minute_of_clock_skew_rejects_loses_and_duplicates_no_push(
    fleet: Fleet, host: str, skew_seconds: int
) -> None:
    start = fleet.start_web if host == "web" else lambda environment=None: fleet.start_ingester(host, environment)
    fleet.stop(host)
    start(wrong_clock(fleet.folder, skew_seconds))
    fleet.wait_until_whole()
    fleet.wait_until_ready()
    assert abs(fleet.clock_offset_seconds(host) - skew_seconds) < SKEW_SECONDS / 2, "the clock is right"
    traffic = Traffic(fleet, f"skew-{host}")
    try:
        with traffic.flowing():
            traffic.wait_for_more(100)
        verdict = traffic.verdict()
    finally:
        fleet.stop(host)
        start()
    verdict.report(f"clock of {host} {skew_seconds:+d} s")
    verdict.assert_nothing_lost_or_doubled()
    assert not traffic.rejections, traffic.rejections[:5]
    fleet.wait_until_whole()
    fleet.wait_until_ready()
    assert abs(fleet.clock_offset_seconds(host)) < SKEW_SECONDS / 2
    assert traffic.verdict() == verdict, "read with the right time as with the wrong one"
