"""Profiles as PromQL series: cores per service, and one function's hourly usage."""

import pytest

from ingest.insights.process_state.history import DurationHistory
from ingest.insights.process_state.metrics import ProcessStateMetrics
from ingest.insights.process_state.reader import ProcessStateReader
from ingest.profiles.stacks.columns import SampleType
from ingest.promql.evaluate import Range
from ingest.promql.series import QueryError
from ingest.querier.history import Span
from ingest.querier.profile_metrics import ProfileMetrics
from phlareweb.common.time_units import MS_PER_HOUR
from tests.support.querying.memory_sources import TENANT, MemorySources
from tests.support.querying.profile_metrics import END_MS, MINUTE_MS, Hours, evaluate_query
from tests.support.storage.pushes import CPU, Group, samples

CPU_ID = "process_cpu:cpu:nanoseconds:cpu:nanoseconds"


@pytest.fixture
def sources() -> MemorySources:
    made = MemorySources()
    for minute in range(10):
        for pod in ("a", "b"):
            labels = (("__name__", "process_cpu"), ("pod", pod), ("service_name", "shop"))
            number = 2 * minute + (pod == "b")
            time_ns = (END_MS - minute * MINUTE_MS - 1) * 10**6
            made.add("a", Group(samples(main=(1, 30 * 10**9)), number, time_ns, labels, CPU))
    in_use = (SampleType("inuse_space", "bytes"),)
    for number, size in enumerate((100, 300)):
        labels = (("__name__", "memory"), ("host", str(number)), ("service_name", "shop"))
        for minute in range(3):
            time_ns = (END_MS - minute * MINUTE_MS - 1) * 10**6
            made.add("a", Group(samples(main=(size,)), 50 + 2 * minute + number, time_ns, labels, in_use))
    return made


def test_cpu_time_becomes_cores_with_all_labels_of_the_series(sources: MemorySources) -> None:
    assert evaluate_query(sources, f'sum by (pod) (profile_value{{profile_type="{CPU_ID}"}})') == {
        (("pod", "a"),): [0.5],
        (("pod", "b"),): [0.5],
    }
    when = Range(END_MS - 5 * MINUTE_MS, END_MS, MINUTE_MS)
    assert evaluate_query(sources, f'sum(profile_value{{profile_type="{CPU_ID}",pod=~"a|b"}})', when) == {(): [1.0] * 6}


def test_memory_in_use_does_not_depend_on_the_number_of_profiles(sources: MemorySources) -> None:
    expression = 'sum by (host) (profile_value{profile_type=~"memory:.*"})'
    assert evaluate_query(sources, expression) == {(("host", "0"),): [100.0], (("host", "1"),): [300.0]}
    missing = [Span(END_MS - MS_PER_HOUR, END_MS)]
    named = 'sum(profile_function_total{function="main",profile_type=~"memory:.*"})'
    assert evaluate_query(sources, named, missing=missing) == {(): [400.0]}


def test_a_function_has_its_cores_by_hour_and_by_release(sources: MemorySources) -> None:
    query = f'profile_function_{{}}{{{{function="work",profile_type="{CPU_ID}"}}}}'
    when = Range(END_MS - MS_PER_HOUR + 5 * MINUTE_MS, END_MS, 10 * MINUTE_MS)
    (own,) = evaluate_query(sources, f"sum by (version) ({query.format('self')})", when).items()
    assert own == ((("version", "1.5"),), [0.5] * 6)
    share = f"{query.format('total')} / on (service_name) {query.format('self')}"
    assert list(evaluate_query(sources, share).values()) == [[2.0]]


def test_hours_without_rollups_are_read_from_profiles(sources: MemorySources) -> None:
    missing = [Span(END_MS - MS_PER_HOUR, END_MS)]
    labels = (("__name__", "process_cpu"), ("service_name", "shop"), ("version", "1.6"))
    for number, stacks in enumerate(({"main__load": 10**8}, {"main__load__parse": 2 * 10**8}, {"main": 10**8})):
        time_ns = (END_MS - MINUTE_MS) * 10**6
        sources.add("a", Group(samples(**stacks), 90 + number, time_ns, labels, CPU))
    selector = f'{{function="load",profile_type="{CPU_ID}"}}'
    named = (("function", "load"), ("profile_type", CPU_ID), ("service_name", "shop"), ("version", "1.6"))
    expected = {"self": 1 / 300, "total": 3 / 300, "share": 0.75}
    for name, value in expected.items():
        metric = f"profile_function_{name}"
        assert evaluate_query(sources, metric + selector, missing=missing) == {(("__name__", metric), *named): [value]}
    when = Range(END_MS - 5 * MINUTE_MS, END_MS, 5 * MINUTE_MS)
    assert evaluate_query(sources, f"sum(profile_function_share{selector})", when, missing) == {(): [0.0, 0.75]}


def test_a_function_is_not_looked_for_in_hundreds_of_releases(sources: MemorySources) -> None:
    for number in range(301):
        labels = (("__name__", "process_cpu"), ("service_name", "shop"), ("version", str(number)))
        sources.add("a", Group(samples(main=1), 100 + number, (END_MS - MINUTE_MS) * 10**6, labels, CPU))
    query = f'profile_function_self{{function="main",profile_type="{CPU_ID}"}}'
    with pytest.raises(QueryError, match="too many services and releases"):
        evaluate_query(sources, query, missing=[Span(END_MS - MS_PER_HOUR, END_MS)])


@pytest.mark.parametrize("seconds", [15, 60, 120, 300])
@pytest.mark.parametrize("metric", ["profile_value{", 'profile_function_total{function="main",'])
def test_one_core_is_one_core_while_pods_and_releases_replace_each_other(metric: str, seconds: int) -> None:
    """The newest profile is still being taken, so the last step has none yet."""
    sources = MemorySources()
    for number, ago in enumerate(range(1800 + seconds * 2 // 3, seconds, -seconds)):
        release = str(max(ago, 700) // 400)
        labels = (("__name__", "process_cpu"), ("pod", release), ("service_name", "shop"), ("version", release))
        busy = samples(main=(1, seconds * 10**9))
        sources.add("ab"[number % 2], Group(busy, number, (END_MS - ago * 1000) * 10**6, labels, CPU, seconds * 10**9))
    when = Range(END_MS - 20 * MINUTE_MS, END_MS, MINUTE_MS)
    found = evaluate_query(
        sources, f'sum({metric}profile_type="{CPU_ID}"}})', when, [Span(END_MS - MS_PER_HOUR, END_MS)]
    )
    assert found == {(): pytest.approx([1.0] * 21, abs=1e-4)}


def test_a_series_ends_at_the_first_step_without_a_profile() -> None:
    sources = MemorySources()
    labels = (("__name__", "process_cpu"), ("service_name", "shop"))
    sources.add("a", Group(samples(main=(1, 60 * 10**9)), 1, (END_MS - 3 * MINUTE_MS) * 10**6, labels, CPU, 60 * 10**9))
    when = Range(END_MS - 3 * MINUTE_MS, END_MS, MINUTE_MS)
    assert evaluate_query(sources, f'sum(profile_value{{profile_type="{CPU_ID}"}}) or vector(0)', when) == {
        (): [0, 1, 0, 0]
    }


def test_function_metric_requires_a_function(sources: MemorySources) -> None:
    with pytest.raises(QueryError, match="requires a function"):
        evaluate_query(sources, "profile_function_self")


def test_labels_of_matching_series_are_listed(sources: MemorySources) -> None:
    querier = sources.querier()
    metrics = ProfileMetrics(
        querier, Hours(), (TENANT,), ProcessStateMetrics(ProcessStateReader(querier), DurationHistory())
    )
    found = metrics.label_sets([[]], END_MS - MS_PER_HOUR, END_MS)
    assert {dict(one).get("pod") for one in found} == {"a", "b", None}
    assert {dict(one)["__name__"] for one in found} == {"profile_value"}


@pytest.mark.parametrize(("kind", "total"), [(CPU_ID, 1.0), ("memory:.*", 400.0)])
def test_a_service_value_is_the_sum_of_its_processes(sources: MemorySources, kind: str, total: float) -> None:
    [(labels, values)] = evaluate_query(sources, f'profile_service_value{{profile_type=~"{kind}"}}').items()
    assert ([name for name, _ in labels], values) == (["__name__", "profile_type", "service_name"], [total])
    assert evaluate_query(sources, f'sum({{__name__=~"profile_.*", profile_type=~"{kind}"}})') == {(): [total]}
