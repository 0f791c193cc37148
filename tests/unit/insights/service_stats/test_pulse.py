"""The figures of the last minutes are true, although the newest uploads are still outstanding."""

import random
from dataclasses import replace

import numpy as np
import pytest

from ingest.insights.service_stats.pulse import read_recent, read_trends
from ingest.insights.service_stats.reader import PageReader
from ingest.insights.service_stats.services import read_services
from tests.support.comparing.traffic import Traffic
from tests.unit.insights.service_stats.test_services import CALLS_PER_SECOND, CORES, uploading

NOW_S = 600


def read(interval_s, lives):
    """Each pod runs between two times, and has uploaded its finished profiles."""
    traffic = Traffic()
    for pod, (start_s, end_s) in enumerate(lives):
        lengths_s = [interval_s] * int((end_s - start_s) // interval_s)
        traffic.profiles += uploading(*lengths_s, after_ms=round(1000 * start_s), pod=str(pod)).profiles
    reader = PageReader(*traffic.stored(), "")
    sel = replace(traffic.selection("{}", (NOW_S - 3600, NOW_S)), profile_type=None)
    services = read_services(reader, sel)
    return read_recent(reader, sel, services)["shop"], read_trends(reader, sel, services)["shop"]


@pytest.mark.parametrize("interval_s", [10, 15, 60])
@pytest.mark.parametrize("pods", [1, 2, 7])
def test_rates_are_those_of_the_pods_that_run_now(interval_s, pods):
    rng = random.Random(interval_s * pods)
    pulse, _ = read(interval_s, [(0, 200), *((200 + rng.uniform(0, 60), NOW_S) for _ in range(pods))])
    assert (pulse.calls_per_second, pulse.cores) == pytest.approx((pods * CALLS_PER_SECOND, pods * CORES))


def test_a_service_that_has_just_started_has_its_full_rate():
    pulse, _ = read(10, [(NOW_S - 47.3, NOW_S)])
    assert (pulse.calls_per_second, pulse.cores) == pytest.approx((CALLS_PER_SECOND, CORES))


def test_a_dead_service_has_no_traffic_and_its_sparkline_drops():
    pulse, trends = read(10, [(0, NOW_S - 240)])
    assert (pulse.calls_per_second, pulse.calls.p95_ns) == (0, None)
    assert trends.calls[~np.isnan(trends.calls)].tolist() == [60 * CALLS_PER_SECOND] * 6 + [0, 0]
