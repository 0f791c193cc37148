"""Light stacks do not hide the noise of heavy ones, wherever the profiler mixes them."""

import pytest

from ingest.insights.releases.stack_weights import StackWeights
from ingest.querier.query_log import QueryLog
from tests.support.comparing.requests import FULL_RATE_MS, View, Work, serve
from tests.support.comparing.traffic import Traffic

CART = View("GET /cart", 1, (Work("cart", 10, 100),))
THINNED_MS = 100
#: Kish's weight if half of the CPU time is sampled at each rate. The mean weight is below 8 ms.
MIXED_MS = pytest.approx((THINNED_MS + FULL_RATE_MS) / 2, rel=0.1)


def weight_ms(traffic: Traffic, route: str = "") -> float:
    weights = StackWeights(traffic.stored()[0], QueryLog(), traffic.selection("{}", (0, 120)))
    return weights.effective_ns(lambda labels: route in ("", dict(labels)["route"])) / 1e6


@pytest.mark.parametrize(("during", "pod"), [((0, 60), "a"), ((60, 120), "b")], ids=["first minute", "young pod"])
def test_a_young_process_beside_a_steady_one(during: tuple[int, int], pod: str) -> None:
    traffic = Traffic()
    serve(traffic, during, [CART], replay=True, stack_ms=FULL_RATE_MS, pod=pod)
    serve(traffic, (60, 120), [CART], replay=True, stack_ms=THINNED_MS, pod="a")
    assert weight_ms(traffic) == MIXED_MS


def test_the_late_part_of_slow_calls_beside_the_rest() -> None:
    traffic, view = Traffic(), View(CART.name, 1, (*CART.work, Work("export", 20, 100, library="zip", is_overdue=True)))
    serve(traffic, (0, 60), [view], replay=True, stack_ms=THINNED_MS)
    assert weight_ms(traffic) == MIXED_MS


def test_a_rare_route_beside_a_busy_one() -> None:
    traffic, rare = Traffic(), View("GET /export", 1, (Work("export", 20, 100, is_overdue=True),))
    serve(traffic, (0, 60), [CART, rare], replay=True, stack_ms=THINNED_MS)
    assert weight_ms(traffic) == MIXED_MS
    assert weight_ms(traffic, "/export") == pytest.approx(FULL_RATE_MS, rel=0.1)


def test_stacks_without_counts_have_no_weight() -> None:
    serve(traffic := Traffic(), (0, 60), [CART])
    assert weight_ms(traffic) == 0
