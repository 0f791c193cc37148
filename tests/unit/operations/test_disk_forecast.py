"""The forecast follows what a disk retains, not what passes through it."""

import math
import random

import pytest

from ingest.operations.disk_forecast import BUCKET_DISK, MIN_HOURS, DiskForecast, DiskHour, advice_for, forecast_disk

GIB = 1 << 30


@pytest.mark.parametrize("seed", range(20))
def test_the_days_left_are_those_that_a_simulated_disk_takes(seed: int) -> None:
    """Traffic follows the time of day, and temporary files of up to 3 GiB exist for half of each hour."""
    rng = random.Random(seed)
    daily_bytes, phase, now = rng.uniform(1, 8) * GIB, rng.uniform(0, 2 * math.pi), rng.randrange(26, 48)
    free_bytes = [daily_bytes * rng.uniform(6, 30)]  # by the minute, until the disk is full
    while free_bytes[-1] > 0:
        free_bytes.append(free_bytes[-1] - daily_bytes / 1440 * (1 + math.sin(len(free_bytes) * math.pi / 720 + phase)))
    hours = []
    for hour in range(now + 1):
        temporary = rng.uniform(0, 3) * GIB
        seen = [round(free_bytes[60 * hour + minute] - temporary * (10 <= minute < 40)) for minute in range(60)]
        hours.append(DiskHour(hour, max(seen), seen[-1]))
    forecast = forecast_disk("disk", hours)
    assert forecast.growth_bytes_per_day == pytest.approx(daily_bytes, rel=0.01)
    assert forecast.days_left == pytest.approx(len(free_bytes) / 1440 - (now + 1) / 24, abs=0.35)


def test_growth_is_unknown_in_the_first_hours_and_a_gap_counts_as_time() -> None:
    hours = [DiskHour(hour, (100 - hour) * GIB, (100 - hour) * GIB) for hour in range(48)]
    assert forecast_disk("disk", hours[: MIN_HOURS + 1]).growth_bytes_per_day is None
    assert forecast_disk("disk", hours[: MIN_HOURS + 2]).growth_bytes_per_day == 24 * GIB
    assert forecast_disk("disk", hours[:3] + hours[40:]).growth_bytes_per_day == 24 * GIB


@pytest.mark.parametrize(
    ("free_gib", "growth_gib", "ending", "is_urgent"),
    [
        (50, None, "growth is known after about 7 hours", False),
        (50, -1, "free; not growing", False),
        (50, 6, "per day; 8 days left", False),
        (41, 6, "per day; 6 days left", True),
        (5, 6, "less than a day left", True),
        (500, 1, "over a year left", False),
        (0, None, "full", True),
    ],
)
def test_the_summary_rounds_the_days_down(free_gib: int, growth_gib: int | None, ending: str, is_urgent: bool) -> None:
    forecast = DiskForecast("disk", free_gib * GIB, growth_gib and growth_gib * GIB)
    assert forecast.summary.endswith(ending)
    assert forecast.is_urgent is is_urgent


def hours_with(free_gib: list[int]) -> list[DiskHour]:
    return [DiskHour(hour, free * GIB, free * GIB) for hour, free in enumerate(free_gib)]


@pytest.mark.parametrize("hours_since", range(30))
def test_added_space_does_not_hide_the_growth(hours_since: int) -> None:
    hours = hours_with([40 - hour + 50 * (hour >= 30) for hour in range(31 + hours_since)])
    assert forecast_disk("disk", hours).growth_bytes_per_day == (24 * GIB if hours_since > MIN_HOURS else None)


@pytest.mark.parametrize("now", range(26, 50))
def test_what_a_daily_clean_up_frees_is_no_growth(now: int) -> None:
    assert forecast_disk("disk", hours_with([40 - hour % 24 for hour in range(now)])).growth_bytes_per_day == 0


@pytest.mark.parametrize(("free_gib", "is_urgent"), [(80, False), (10, True)])
@pytest.mark.parametrize("hours_since", range(24))
def test_a_disk_does_not_count_as_not_growing_after_a_burst(hours_since: int, free_gib: int, is_urgent: bool) -> None:
    burst = DiskHour(30, 100 * GIB, free_gib * GIB)
    hours = [*hours_with([100] * 30), burst, *hours_with([free_gib] * (31 + hours_since))[31:]]
    forecast = forecast_disk("disk", hours)
    assert ("lost" if hours_since < 2 else "grows by") in forecast.summary
    assert forecast.is_urgent or not is_urgent


@pytest.mark.parametrize("bucket_gib", [None, 0, 50])
def test_a_shorter_retention_is_advised_only_with_a_local_bucket(bucket_gib: int | None) -> None:
    bucket = [] if bucket_gib is None else [DiskForecast(BUCKET_DISK, bucket_gib * GIB, 0)]
    advice = advice_for([*bucket, DiskForecast("ingester-0", 0, 0)])
    assert ("retention-period" in advice) is bool(bucket)
    assert ("ingester-0" in advice) is (bucket_gib != 0)
