"""The PromQL metrics of calls agree with the individual calls of uneven pods."""

from dataclasses import replace
from itertools import count

import numpy as np
import pytest

from ingest.profiles.stacks.columns import SampleType
from ingest.promql.evaluate import Range
from ingest.storage.head.head import Head
from tests.support.findings.simulated_process import SimulatedProcess, tenant_of
from tests.support.querying.memory_sources import NOW_MS, TENANT, MemorySources
from tests.support.querying.profile_metrics import END_MS, MINUTE_MS, evaluate_query
from tests.support.storage.pushes import Group, push, samples

_RANDOM = np.random.default_rng(7)
#: Durations in ns by pod and age in minutes. Older calls are slower, and the slow pod is idle every other minute.
DURATIONS = {
    (pod, age): (_RANDOM.lognormal(0, 0.5, calls) * median_ms * age * 1e6).astype(np.int64)
    for pod, calls, median_ms, every in (("fast", 900, 10, 1), ("slow", 150, 200, 2))
    for age in range(1, 11, every)
}
FAILURES_PER_UPLOAD = 30  # of the slow pod


@pytest.fixture(scope="module")
def sources() -> MemorySources:
    head, numbers = Head("head", TENANT, "a", 0), count()

    def add(name: str, counted: str, pod: str, age: int, leaves: dict[str, tuple[int, int]]) -> None:
        labels = (("__name__", name), ("method", "GET"), ("pod", pod), ("route", "/books"), ("service_name", "shop"))
        types = SampleType(counted, "count"), SampleType("wait" if name == "call_queue" else "duration", "nanoseconds")
        record = push(Group(samples(**leaves), next(numbers), (END_MS - age * MINUTE_MS) * 10**6, labels, types))
        head.append(replace(record, groups=(replace(record.groups[0], period_type=SampleType("", "")),)))

    for (pod, age), durations in DURATIONS.items():
        bounds = np.ceil(2 ** (np.ceil(8 * np.log2(durations)) / 8)).astype(np.int64)
        buckets = {f"<= {one} ns": ((bounds == one).sum(), durations[bounds == one].sum()) for one in set(bounds)}
        add("call_durations", "calls", pod, age, buckets)
        if pod == "slow":
            add("call_failures", "failures", pod, age, {"KeyError": (FAILURES_PER_UPLOAD, 1)})
            add("call_queue", "queued", pod, age, {"bucket": (10, 10 * age * 10**9)})
    return MemorySources({"a": head})


@pytest.mark.parametrize("quantile", [0.5, 0.95, 0.99])
def test_a_quantile_covers_five_minutes_of_all_pods(sources: MemorySources, quantile: float) -> None:
    when = Range(END_MS - 2 * MINUTE_MS, END_MS, MINUTE_MS)
    [(labels, values)] = evaluate_query(
        sources, f'profile_call_duration_seconds{{quantile="{quantile}"}}', when
    ).items()
    windows = ([one for (_, age), one in DURATIONS.items() if ago < age <= ago + 5] for ago in (2, 1, 0))
    assert values == pytest.approx([np.quantile(np.concatenate(one), quantile) / 1e9 for one in windows], rel=0.03)
    assert [name for name, _ in labels] == ["__name__", "method", "quantile", "route", "service_name"]


def test_the_time_in_the_queue_is_the_mean_of_the_calls_that_have_one(sources: MemorySources) -> None:
    assert evaluate_query(sources, "sum(profile_call_queue_seconds)") == {(): [(1 + 3 + 5) / 3]}


def test_the_failure_ratio_is_exact_and_ends_with_the_calls(sources: MemorySources) -> None:
    assert evaluate_query(sources, "sum(profile_call_failure_ratio)") == {(): [3 * 30 / (5 * 900 + 3 * 150)]}
    assert evaluate_query(sources, 'sum by (pod) (profile_call_failure_ratio{pod!=""})') == {
        (("pod", "fast"),): [0.0],
        (("pod", "slow"),): [0.2],
    }
    idle_ms = END_MS + 5 * MINUTE_MS
    assert evaluate_query(sources, "absent(profile_call_failure_ratio)", Range(idle_ms, idle_ms)) == {(): [1.0]}


@pytest.mark.parametrize(
    ("matcher", "has_script"),
    [
        *((text, False) for text in ('service_name="shop"', 'call_kind!="stream"', 'task!=""', 'task=~".+"')),
        *((text, True) for text in ('task="job.py"', 'task=~"job.*"', 'call_kind="run"', 'call_kind!=""')),
    ],
)
def test_a_script_has_a_duration_only_if_the_selector_names_it(matcher: str, has_script: bool) -> None:
    script = SimulatedProcess((("service_name", "shop"),)).run((END_MS - NOW_MS) / 1000 - 100, 2, 1)
    (tenant := tenant_of(script)).querier()
    assert bool(evaluate_query(tenant.sources, f"profile_call_duration_seconds{{{matcher}}}")) is has_script
