"""Growth towards a cgroup's memory limit is reported with the time that is left."""

import math
from collections.abc import Callable

import numpy as np
import pytest

from ingest.insights.findings.kinds import FindingKind
from ingest.insights.findings.memory_limit import check_memory_limit
from ingest.insights.findings.scope import CheckResult, CheckScope
from tests.support.findings.checks import sources_of
from tests.support.findings.simulated_process import SimulatedProcess, tenant_of
from tests.support.findings.tenant import Tenant
from tests.support.querying.memory_sources import NOW_MS

LIMIT_MIB = 2048


def running_for(minutes: int, usage_mib: Callable[[float], float]) -> Tenant:
    """``usage_mib`` takes the age of the process in minutes. Noise of 5 MiB is added."""
    process, random = SimulatedProcess(), np.random.default_rng(3)
    for second in range(0, 60 * minutes + 1, 10):
        process.report_cgroup(second - 60 * minutes, usage_mib(second / 60) + random.normal(0, 5), LIMIT_MIB)
    return tenant_of(process)


def warned_at(minutes: int, usage_mib: Callable[[float], float]) -> list[int]:
    sources, start_ms = sources_of(running_for(minutes, usage_mib).querier()), NOW_MS - 60_000 * minutes
    return [
        at
        for at in range(1, minutes + 1)
        if check_memory_limit(CheckScope(sources, start_ms + 60_000 * at, "shop"), CheckResult()).findings
    ]


def test_a_fast_leak_is_reported_without_a_break_from_half_an_hour_before_the_limit() -> None:
    minutes = warned_at(48, lambda age: 60 + 40 * age)
    assert minutes[0] <= 21
    assert minutes == list(range(minutes[0], 49))


def test_the_finding_gives_the_time_left() -> None:
    [finding] = running_for(30, lambda age: 60 + 40 * age).findings()
    assert finding.kind is FindingKind.LIMIT
    assert finding.text.startswith("At this rate, shop on web-1 reaches its memory limit of 2 GiB in about 20 minutes.")


@pytest.mark.parametrize(
    "usage_mib",
    [
        pytest.param(lambda age: 100 + 100 * min(age, 6), id="start-up"),
        pytest.param(lambda age: 1700 - 1500 * math.exp(-age / 5), id="a cache that fills"),
        pytest.param(lambda age: 600 + 1000 * (age > 30), id="a jump"),
        pytest.param(lambda age: 1950, id="always nearly full"),
        pytest.param(lambda age: 300 + 3 * age, id="a slow leak"),
    ],
)
def test_memory_that_will_not_reach_the_limit_soon_is_not_reported(usage_mib: Callable[[float], float]) -> None:
    assert warned_at(60, usage_mib) == []


def test_a_sawtooth_is_reported_at_most_until_it_first_drops() -> None:
    assert max(warned_at(60, lambda age: 1400 - 100 * (-age % 8))) <= 8
