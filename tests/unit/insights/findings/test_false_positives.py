"""Healthy weeks produce no findings, and injected problems are reported within a day."""

from dataclasses import replace

import numpy as np
import pytest

from ingest.insights.findings.load import HOURS_OF_WEEK
from tests.support.findings.quiet_weeks import DAY, LOAD_HOURS, Service, quiet_service, times_said

WEEKS, EVERY = 7, 3
BEGINS = 6 * HOURS_OF_WEEK + 30


@pytest.fixture(scope="module")
def services() -> list[Service]:
    rng = np.random.default_rng(1)
    return [quiet_service(rng, WEEKS) for _ in range(10)]


@pytest.mark.slow
@pytest.mark.release
def test_ten_services_raise_at_most_one_false_positive_in_two_weeks(services: list[Service]) -> None:
    hours = range(LOAD_HOURS, WEEKS * HOURS_OF_WEEK, EVERY)
    said = sum(
        times_said([judge(hour) for hour in hours]) for one in services for judge in (one.says_load, one.says_memory)
    )
    assert said <= 1


def test_30_percent_more_cpu_at_equal_load_is_detected_within_a_day(services: list[Service]) -> None:
    rise = np.where(np.arange(WEEKS * HOURS_OF_WEEK) >= BEGINS, 1.3, 1.0)
    slower = [replace(one, cores=one.cores * rise) for one in services]
    named = [any(one.says_load(BEGINS + hour) for hour in range(1, DAY + 1)) for one in slower]
    assert sum(named) >= len(named) - 1


def test_memory_growth_of_one_percent_per_hour_is_detected_within_a_day(services: list[Service]) -> None:
    leak = 1.01 ** np.maximum(0, np.arange(WEEKS * HOURS_OF_WEEK) - BEGINS)
    leaking = [replace(one, memory=one.memory * leak) for one in services]
    # Pods that a deploy replaced within the day lost what they leaked.
    lasting = [one for one in leaking if not np.isnan(one.memory[:, BEGINS : BEGINS + DAY]).any(axis=1).all()]
    named = [any(one.says_memory(BEGINS + hour) for hour in range(1, DAY + 1)) for one in lasting]
    assert len(named) > len(services) / 2
    assert sum(named) >= len(named) - 1
