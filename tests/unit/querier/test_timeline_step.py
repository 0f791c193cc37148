"""Constant load is drawn as equal bars, whatever the upload interval."""

import pytest

from ingest.querier.timeline_step import fitted_step_ms
from ingest.querier.types import Selection
from phlareweb.common.profiles.call_types import CPU_TIME
from tests.support.querying.memory_sources import NOW_MS, TENANT, MemorySources
from tests.support.storage.pushes import CPU, Group, samples


@pytest.mark.parametrize(
    ("intervals", "seconds_of_cpu", "step_ms", "bars"),
    [
        pytest.param((10,), (1,), 20_000, {2}, id="every 10 s"),
        pytest.param((15,), (1,), 15_000, {1}, id="every 15 s"),
        pytest.param((10, 15), (1,), 30_000, {5}, id="both"),
        pytest.param((15,), (2, 1), 15_000, {1, 2}, id="load that really alternates"),
    ],
)
def test_the_step_fits_the_upload_interval(
    intervals: tuple[int, ...], seconds_of_cpu: tuple[int, ...], step_ms: int, bars: set[int]
) -> None:
    sources = MemorySources()
    for interval in intervals:
        labels = (("__name__", "process_cpu"), ("pod", str(interval)), ("service_name", "shop"))
        for number in range(240 // interval):
            stacks = samples(main=(1, seconds_of_cpu[number % len(seconds_of_cpu)] * 10**9))
            time_ns = (NOW_MS - 3000 - 1000 * interval * number) * 10**6
            sources.add("a", Group(stacks, 100 * interval + number, time_ns, labels, CPU))
    querier, selection = sources.querier(), Selection((TENANT,), (), CPU_TIME, NOW_MS - 900_000, NOW_MS)
    lines = querier.select_series(selection, 15_000, (), None, False).value
    assert fitted_step_ms(querier, selection, (), 15_000, lines) == step_ms
    [line] = querier.select_series(selection, step_ms, (), None, False).value
    assert {value / 1e9 for value in line.values} == bars
