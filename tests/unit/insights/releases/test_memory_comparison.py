"""Memory in use is compared per process and in bytes."""

import random
from collections.abc import Callable

import pytest

from ingest.insights.calls.reader import CallReader
from ingest.insights.releases.analysis.documents import comparison_document
from ingest.insights.releases.analysis.summary import functions_named, sentence
from ingest.insights.releases.comparer import PerCallComparer
from ingest.insights.releases.function_comparer import FunctionComparer
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.limits import Limits
from ingest.querier.types import Selection
from phlareweb.cli.comparison_formats import Limit
from tests.support.findings.tenant import HEAP, MINUTE_MS, Tenant
from tests.support.promql.scripts import LoadedSeries
from tests.support.querying.memory_sources import NOW_MS, TENANT

MIB = 1 << 20
BEFORE, AFTER, BOTH = range(60, 30, -1), range(30, 0, -1), range(60, 0, -1)

#: The minutes in which a pod ran, and a function from a profile's age in minutes to its MiB above a base of 160.
Pod = tuple[range, Callable[[int], float]]


def compared(pods: dict[str, Pod]) -> tuple[str, str, list[str]]:
    """Return the verdict, the summary and its functions for the two halves of the last hour."""
    tenant = Tenant()
    for pod, (minutes, extra) in pods.items():
        for ago in minutes:
            tenant.add(HEAP, ago - 0.5, {"main;load": 100 * MIB, "main;remember": (60 + extra(ago)) * MIB}, pod=pod)
    left, right = (
        Selection((TENANT,), (), HEAP, NOW_MS - ago * MINUTE_MS, NOW_MS - (ago - 30) * MINUTE_MS) for ago in (60, 30)
    )
    found = FunctionComparer(tenant.querier()).compare(left, right, 0.01).value
    return found.verdict, sentence(found, HEAP, 0.01), functions_named(found)


def test_one_pod_of_six_that_grows_is_named() -> None:
    pods: dict[str, Pod] = {f"web-{at}": (BOTH, lambda _: 0) for at in range(5)}
    pods["web-5"] = BOTH, lambda ago: max(30 - ago, 0) * 440 / 29
    assert compared(pods) == (
        "slower",
        "Memory of web-5 grew from 160 MiB to 380 MiB on average (last value: 600 MiB). "
        "remember accounts for most of the change. 1 of 6 processes grew.",
        ["remember"],
    )


def test_new_pods_are_compared_with_the_old_ones() -> None:
    verdict, text, _ = compared({"old": (BEFORE, lambda _: 200), "new": (AFTER, lambda _: 0)})
    assert verdict == "faster"
    assert text.startswith("Memory of new is 160 MiB on average, down from 360 MiB in the baseline.")


def test_more_pods_of_the_same_size_and_noise_are_no_change() -> None:
    rng = random.Random(1)
    pods: dict[str, Pod] = {f"web-{at}": (BOTH if at < 3 else AFTER, lambda _: rng.uniform(0, 100)) for at in range(6)}
    assert compared(pods)[0] == "equal"


@pytest.mark.parametrize(("limit", "fails"), [(Limit("+", 1), True), (Limit("+", 50), False), (Limit("-", 1), False)])
def test_the_gate_fails_on_the_growth_of_a_short_run_in_a_long_range(limit: Limit, fails: bool) -> None:
    tenant = Tenant()
    for second in range(15):
        for release, ago, mib in (("1", 2, 400), ("2", 1, 400 + 20 * second)):
            tenant.add(HEAP, ago - second / 60, {"[anonymous memory]": mib * MIB}, seconds=1, version=release)
    querier = tenant.querier()
    left, right = (
        Selection((TENANT,), (Matcher("version", "=", release),), HEAP, NOW_MS - 24 * 60 * MINUTE_MS, NOW_MS)
        for release in "12"
    )
    comparer = PerCallComparer(querier, CallReader(querier, lambda _: LoadedSeries(), lambda _: Limits()))

    result = comparison_document(comparer.compare(left, right, 0.01).value, HEAP, 0.01)

    assert (result["verdict"], result["memory"]["points"]) == ("slower", pytest.approx(35, abs=12))
    assert bool(limit.violations(result)) is fails


@pytest.mark.parametrize("seed", range(6))
def test_the_average_of_a_side_is_that_of_its_flame_graph_in_any_range(seed: int) -> None:
    rng, tenant = random.Random(seed), Tenant()
    interval = rng.choice([0.25, 5, 20])
    for number in range(12):
        for release in (1, 2):
            stacks = {"main;load": rng.randint(99, 101) * MIB, "main;remember": 10 * release * (number + 1) * MIB}
            tenant.add(HEAP, 600 - (number + rng.random() / 10) * interval, stacks, seconds=0, version=str(release))
    querier, start_ms = tenant.querier(), NOW_MS - rng.randrange(3 * 24 * 60 * MINUTE_MS, 7 * 24 * 60 * MINUTE_MS)
    left, right = (Selection((TENANT,), (Matcher("version", "=", name),), HEAP, start_ms, NOW_MS) for name in "12")
    comparer = PerCallComparer(querier, CallReader(querier, lambda _: LoadedSeries(), lambda _: Limits()))

    comparison = comparer.compare(left, right, 0.01).value

    assert comparison.verdict != "unsure"
    assert comparison.right.total == pytest.approx(querier.merge_stacktraces(right, 0).value.total, rel=1e-6)
