"""Redis, which all pushes need, is unavailable for a while. Each push is rejected within seconds with a reason and a
retry delay. No acknowledged push is lost or duplicated.
"""

import time
from collections.abc import Callable

import pytest

from tests.support.cases import for_release
from tests.support.hosts.durations import REJECTING_CUT_SECONDS
from tests.support.hosts.fleet import INGESTERS, Fleet, seconds_until
from tests.support.hosts.traffic import Traffic

pytestmark = [pytest.mark.integration, pytest.mark.alone]


def web_cut_from_redis(fleet: Fleet, traffic: Traffic) -> None:
    with fleet.network.cuts(("web", "redis"), ("redis", "web")):
        time.sleep(REJECTING_CUT_SECONDS)


def web_cannot_receive_from_redis(fleet: Fleet, traffic: Traffic) -> None:
    """Batches arrive but acks do not. A rejected push is therefore stored, and its retry must be deduplicated."""
    with fleet.network.cuts(("redis", "web")):
        time.sleep(REJECTING_CUT_SECONDS)


def redis_lost_its_power(fleet: Fleet, traffic: Traffic) -> None:
    """Redis loses all data without notifying its clients, so every connection is half open."""
    fleet.power_off("redis")
    time.sleep(REJECTING_CUT_SECONDS)
    fleet.power_on("redis")
    fleet.start_redis()


@pytest.mark.parametrize(
    "trouble",
    [web_cut_from_redis, *for_release(web_cannot_receive_from_redis, redis_lost_its_power)],
    ids=lambda trouble: trouble.__name__,
)
def test_rejections_are_clear_and_stop_after_the_outage(
    fleet: Fleet, trouble: Callable[[Fleet, Traffic], None]
) -> None:
    traffic = Traffic(fleet, f"all-{trouble.__name__}")
    with traffic.flowing():
        traffic.wait_for_more(10)
        trouble(fleet, traffic)
        before = len(traffic.acknowledged)
        pushed = seconds_until(lambda: len(traffic.acknowledged) >= before + 10, "pushes are acknowledged again")
        recovered = pushed + seconds_until(
            lambda: all(map(fleet.is_caught_up, INGESTERS)), "every ingester has caught up"
        )
    verdict = traffic.verdict()
    slowest = max((rejection.seconds for rejection in traffic.rejections), default=0.0)
    verdict.report(trouble.__name__, pushes_again_seconds=pushed, recovered_seconds=recovered, slowest_refusal=slowest)
    verdict.assert_nothing_lost_or_doubled()
    assert traffic.rejections, "nothing was noticed"
    unclear = [rejection for rejection in traffic.rejections if rejection.status != 503 or not rejection.retry_after]
    assert not unclear, unclear[:5]
