"""The figures of the last minutes are true, although the newest uploads are still outstanding."""

import random
from dataclasses import replace

import numpy as np
import pytest

from ingest.insights.calls.reader import CallReader
from ingest.insights.service_stats.pulse import read_recent, read_trends
from ingest.insights.service_stats.reader import PageReader
from ingest.insights.service_stats.services import read_services
from ingest.profiles.limits import Limits
from ingest.querier.types import Selection
from phlareweb.common.profiles.profile_type import ProfileType
from tests.support.comparing.traffic import Traffic
from tests.support.findings.tenant import CPU, HEAP, MINUTE_MS, Tenant
from tests.support.querying.memory_sources import HOUR_MS, NOW_MS, TENANT
from tests.support.querying.steady_process import CALLS_PER_SECOND, CORES, uploading

NOW_S = 600


def read(interval_s, lives):
    """Each pod runs between two times, and has uploaded its finished profiles."""
    traffic = Traffic()
    for pod, (start_s, end_s) in enumerate(lives):
        lengths_s = [interval_s] * int((end_s - start_s) // interval_s)
        traffic.profiles += uploading(*lengths_s, after_ms=round(1000 * start_s), pod=str(pod)).profiles
    querier, calls = traffic.stored()
    reader = PageReader(querier, "", calls)
    sel = replace(traffic.selection("{}", (NOW_S - 3600, NOW_S)), profile_type=None)
    services = read_services(reader, sel)
    return read_recent(reader, sel, services)["shop"], read_trends(reader, sel, services, services)["shop"]


@pytest.mark.parametrize("interval_s", [10, 15, 60])
@pytest.mark.parametrize("pods", [1, 2, 7])
def test_rates_are_those_of_the_pods_that_run_now(interval_s, pods):
    rng = random.Random(interval_s * pods)
    pulse, _ = read(interval_s, [(0, 200), *((200 + rng.uniform(0, 60), NOW_S) for _ in range(pods))])
    assert (pulse.calls_per_second, pulse.cores) == pytest.approx((pods * CALLS_PER_SECOND, pods * CORES))
    assert pulse.last_upload_ms is None


def test_a_service_that_has_just_started_has_its_full_rate():
    pulse, _ = read(10, [(NOW_S - 47.3, NOW_S)])
    assert (pulse.calls_per_second, pulse.cores) == pytest.approx((CALLS_PER_SECOND, CORES))


@pytest.mark.parametrize("interval_s", [10, 15, 60])
@pytest.mark.parametrize("seed", range(4))
def test_missing_uploads_never_lower_a_rate_or_a_sparkline(interval_s, seed):
    rng = random.Random(seed)
    pods, stop_s = rng.randint(1, 4), NOW_S - rng.uniform(125, 290)
    pulse, trends = read(interval_s, [(rng.uniform(0, interval_s), stop_s) for _ in range(pods)])
    assert (pulse.calls_per_second, pulse.cores) == pytest.approx((pods * CALLS_PER_SECOND, pods * CORES))
    assert pulse.last_upload_ms == pytest.approx(
        Traffic().selection("{}", (0, round(stop_s))).end_ms, abs=2000 * interval_s
    )
    assert set(trends.calls[~np.isnan(trends.calls)].tolist()) == {pods * 60 * CALLS_PER_SECOND}


def read_tenant(tenant):
    querier = tenant.querier()
    reader = PageReader(querier, "", CallReader(querier, lambda _: Traffic().counters, lambda _: Limits()))
    sel = Selection((TENANT,), (), None, NOW_MS - HOUR_MS, NOW_MS)
    services = read_services(reader, sel)
    return read_recent(reader, sel, services), read_trends(reader, sel, services, services)


def test_a_stopped_service_has_its_last_memory_and_only_an_idle_one_has_no_load():
    tenant = Tenant()
    for name, cpu_until, memory_until in (("idle", 10, 0), ("stopped", 10, 10), ("stopped earlier", 20, 20)):
        for ago in range(30, cpu_until, -1):
            tenant.add(CPU, ago, {"main": 30e9}, service_name=name)
        for ago in range(30, memory_until, -1):
            tenant.add(HEAP, ago, {"main": 1000 + ago}, service_name=name)
    pulses, _ = read_tenant(tenant)
    assert {name: (pulse.cores, pulse.memory, pulse.last_upload_ms) for name, pulse in pulses.items()} == {
        "idle": (0, 1001, None),
        "stopped": (0.5, 1011, NOW_MS - 10 * MINUTE_MS),
        "stopped earlier": (0.5, 1021, NOW_MS - 20 * MINUTE_MS),
    }


def test_wall_time_stands_in_for_missing_cpu_time_but_is_not_called_cores():
    tenant = Tenant()
    for ago in range(10, 0, -1):
        tenant.add(ProfileType("wall", "wall", "nanoseconds", "wall", "nanoseconds"), ago, {"main": 15e9})
    pulses, trends = read_tenant(tenant)
    assert (pulses["shop"].cores, pulses["shop"].wall_threads) == (None, 0.25)
    assert np.nanmin(trends["shop"].cpu) == 15e9
