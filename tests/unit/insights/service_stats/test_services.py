"""The rates of a short run are those of the program's own count and clock, wherever they are shown."""

from dataclasses import replace
from random import Random

import pytest

from ingest.insights.releases.detection import Releases
from ingest.insights.service_stats.activity import ServiceActivity, read_activity
from ingest.insights.service_stats.call_costs import CallCosts
from ingest.insights.service_stats.reader import PageReader
from ingest.insights.service_stats.services import read_services, with_calls
from ingest.profiles.labels.selector import Matcher
from ingest.querier.types import Selection
from tests.support.comparing.traffic import CPU, Traffic
from tests.support.querying.memory_sources import HOUR_MS, NOW_MS, TENANT, MemorySources
from tests.support.querying.service_fleet import Fleet
from tests.support.querying.steady_process import CALLS_PER_SECOND, CORES, uploading
from tests.support.storage.pushes import samples


@pytest.mark.parametrize(
    ("lengths_s", "during"),
    [
        ((0.5, 10, 10, 2.5), (-1800, 1800)),
        ((10, 10, 10, 1), (-40_000, 3600)),
        ((45,), (-1800, 1800)),
        ((10,) * 12, (19, 73)),
    ],
    ids=["short first and last upload", "long range", "one profile", "range within the run"],
)
def test_pages_and_the_table_of_calls_show_the_true_rates(
    lengths_s: tuple[float, ...], during: tuple[int, int]
) -> None:
    traffic = uploading(*lengths_s)
    (querier, counts), sel = traffic.stored(), traffic.selection('{service_name="shop"}', during)
    reader, untyped = PageReader(querier, "", counts), replace(sel, profile_type=None)

    [service] = with_calls(reader, untyped, read_services(reader, untyped), by_handler=False)
    [row] = CallCosts(querier, counts, Releases(querier, None)).table(sel, "").value.rows

    assert (service.calls_per_second, service.cores) == pytest.approx((CALLS_PER_SECOND, CORES))
    assert row.per_second == pytest.approx(CALLS_PER_SECOND)


def test_rates_of_overlapping_pods_include_the_idle_time_between_them() -> None:
    traffic = uploading(10, 10, 2.5)  # from 1.7 s to 24.2 s
    traffic.profiles += uploading(3, 10, after_ms=6_100, pod="b").profiles
    traffic.profiles += uploading(10, 4.5, after_ms=67_200, pod="c").profiles  # until 81.7 s
    (querier, counts), sel = traffic.stored(), traffic.selection('{service_name="shop"}', (-1800, 1800))
    reader, untyped = PageReader(querier, "", counts), replace(sel, profile_type=None)

    [service] = with_calls(reader, untyped, read_services(reader, untyped), by_handler=False)
    [row] = CallCosts(querier, counts, Releases(querier, None)).table(sel, "").value.rows

    pods = (22.5 + 13 + 14.5) / 80  # running at a time, on average
    assert (service.calls_per_second, service.cores) == pytest.approx((pods * CALLS_PER_SECOND, pods * CORES))
    assert row.per_second == pytest.approx(pods * CALLS_PER_SECOND)


@pytest.mark.parametrize("hours", [6, 24])
def test_brief_services_share_their_queries_and_have_the_activity_that_each_has_alone(hours: int) -> None:
    def read(sources: MemorySources, name: str) -> dict[str, ServiceActivity]:
        reader = PageReader(sources.querier(), "version", Traffic().stored()[1])
        matchers = (Matcher("service_name", "=~", name),)
        return read_activity(reader, Selection((TENANT,), matchers, CPU, NOW_MS - hours * HOUR_MS, NOW_MS - 1), names)

    fleet, rng, names = Fleet(), Random(hours), [f"job{number}" for number in range(40)]
    for name in names:
        first = rng.randrange(45, 60 * hours)
        for minutes in sorted(rng.sample(range(first - 40, first), 4), reverse=True):
            version = "old" if minutes > first - 20 else "new"
            fleet.push(samples(main=(1, minutes)), 0, minutes, "process_cpu", service_name=name, version=version)
    together = read(fleet.sources, "job.*")
    assert fleet.sources.asked <= 6, "three queries of two round trips"
    assert together == {name: read(fleet.sources, name)[name] for name in names}
