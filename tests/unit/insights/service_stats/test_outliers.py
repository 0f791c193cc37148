"""One host, pod or region is named only if it accounts for a slowdown."""

from dataclasses import replace
from random import Random

import pytest

from ingest.insights.service_stats.outliers import read_outlier
from tests.support.comparing.requests import View, Work, serve
from tests.support.comparing.traffic import Traffic

USUAL = View("GET /", 1, (Work("ask", 10, 1, 100),))
SLOW = replace(USUAL, work=(Work("ask", 10, 1, 300),))


def outlier(traffic):
    result = read_outlier(traffic.stored()[0], traffic.selection("{}", (0, 240))).value
    return result and (result.label, result.value)


def test_a_region_is_named_rather_than_one_of_its_hosts():
    traffic = Traffic()
    for host, region, view in (("a", "eu", SLOW), ("b", "eu", SLOW), ("c", "us", USUAL), ("d", "ap", USUAL)):
        serve(traffic, (0, 240), [view], host=host, pod=f"pod-{host}", region=region)
    assert outlier(traffic) == ("region", "eu")


def test_a_pod_that_ran_only_during_a_common_slowdown_is_not_named():
    traffic = Traffic()
    serve(traffic, (0, 120), [USUAL], pod="old")
    for pod in ("old", "new"):
        serve(traffic, (120, 240), [SLOW], pod=pod)
    assert outlier(traffic) is None


@pytest.mark.parametrize("seed", range(3))
def test_rare_slow_calls_among_uneven_pods_make_no_outlier(seed):
    traffic, tail = Traffic(rng=Random(seed)), Work("rebuild", 20, wait_ms=8000, chance=0.01)
    for pod, per_second in enumerate((0.2, 0.3, 0.5, 1, 2)):
        serve(traffic, (0, 240), [View("GET /", per_second, (*USUAL.work, tail))], pod=str(pod))
    assert outlier(traffic) is None
