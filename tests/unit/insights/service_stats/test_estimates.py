"""From an ideal sampler to the line table: the invariants of ``phlareweb.agent.decoding.estimator``."""

from collections import Counter
from dataclasses import replace
from random import Random

import pytest

from ingest.insights.calls.sample_counts import has_few_samples
from ingest.insights.releases.comparer import PerCallComparer
from ingest.insights.service_stats.line_queries import read_breakdown
from ingest.insights.service_stats.line_table import line_rows
from ingest.insights.service_stats.reader import PageReader
from phlareweb.common.calls.measures import Measure
from phlareweb.common.line_costs.rows import LineCosts
from phlareweb.common.profiles.call_types import QUERY_DURATION, WALL_TIME
from tests.support.comparing.traffic import Traffic
from tests.support.profiles.ideal_sampler import SampledService, Step

MIXES = {
    "a rare slow path": (
        Step("parse", 2, is_cpu=True),
        Step("read_cache", 6),
        Step("rebuild", 50, is_cpu=True, chance=0.03),
        Step("ask_backend", 150, chance=0.03),
    ),
    "many durations": (
        Step("parse", 5, is_cpu=True),
        Step("fetch", 20, chance=0.5),
        Step("fetch", 10, is_cpu=True, chance=0.3),
        Step("export", 600, is_cpu=True, chance=0.01),
        Step("retry", 1500, chance=0.01),
    ),
    "long calls": (Step("parse", 10, is_cpu=True), Step("connect", 30), Step("fetch", 250), Step("render", 20, True)),
}
SEEDS, ALL_UPLOADS, RANGE = 6, 10**6, (-60, 7000)
#: Calls per second, workers, and the calls of one seed.
LOADS = [(0.05, 1, 1000), (0.05, 64, 1000), (1, 1, 1500), (1, 4, 1500), (15, 8, 4000), (200, 1, 8000), (200, 64, 8000)]
CASES = [*((mix, *load) for mix in list(MIXES)[:2] for load in LOADS), ("long calls", 0.05, 4, 300)]


def line_table(service: SampledService) -> dict[str, LineCosts]:
    service.store(traffic := Traffic(), ALL_UPLOADS)
    querier, calls = traffic.stored()
    sel = traffic.selection('{route="/"}', RANGE)
    [summary] = calls.summaries(sel, list(Measure)).value.values()
    costs = read_breakdown(PageReader(querier, "", calls), sel, summary).costs
    return {row.now.site.function: row.now for row in line_rows(costs, [], own_only=True)}


def expected_shares(service: SampledService, steps: list[Step]) -> Counter[str]:
    """Return each function's true share, plus the luck of this seed.

    The luck is linear in the sampler's weights, so its mean is exactly 0 (a control variate). With it, a few seeds show
    a bias that would otherwise take hundreds.
    """
    shares: Counter[str] = Counter()
    true, sampled = service.true_ns, service.sampled_ns
    for step in steps:
        alike = [other for other in steps if other.is_cpu == step.is_cpu]
        luck_ns = sampled[step] - true[step] * sum(sampled[one] for one in alike) / sum(true[one] for one in alike)
        shares[step.function] += (true[step] + luck_ns) / sum(true[one] for one in steps)
    return shares


@pytest.mark.generated
@pytest.mark.parametrize("has_budget", [False, True])
@pytest.mark.parametrize(("mix", "per_second", "workers", "calls"), CASES)
@pytest.mark.slow
@pytest.mark.release
def test_the_mean_share_of_each_function_is_true(mix, per_second, workers, calls, has_budget):
    steps, errors = MIXES[mix], Counter()
    for seed in range(SEEDS):
        service = SampledService(steps, workers, has_budget, Random(seed)).serve(per_second, calls)
        lines = line_table(service)
        for clock, counted in (("cpu", [step for step in steps if step.is_cpu]), ("total", list(steps))):
            shown = Counter({name: getattr(line, clock) for name, line in lines.items()})
            assert shown.total() * calls == pytest.approx(sum(service.true_ns[step] for step in counted))
            for name, share in expected_shares(service, counted).items():
                errors[clock, name] += 100 * (shown[name] / shown.total() - share) / SEEDS

    print(f"largest error: {max(map(abs, errors.values())):.1f} points")
    assert {key: round(points, 1) for key, points in errors.items() if abs(points) > 2} == {}


@pytest.mark.parametrize("has_budget", [False, True])
@pytest.mark.parametrize(("per_second", "workers"), [(0.1, 1), (2, 4), (20, 64)])
def test_uploads_have_exact_totals_and_only_the_stacks_that_they_saw(per_second, workers, has_budget):
    steps = (
        *(Step("open_pool", 30, is_cpu, until_upload=1) for is_cpu in (False, True)),
        *(Step("log_in", 5, is_cpu, worker=0) for is_cpu in (False, True)),
        Step("parse", 1, is_cpu=True),
    )
    service = SampledService(steps, workers, has_budget, Random(1)).serve(per_second, 1000)
    cpu_ns, stored = Counter(), Counter()
    for upload, worker, profile in service.uploads:
        kind = profile.schema.name
        for (stack, _), values in profile.samples.items():
            name = stack[0][0] if stack else ""
            assert name != "log_in" or worker == 0
            assert name != "open_pool" or upload <= 2 or kind == "sampling_surplus"
            cpu_ns[upload, worker] += values[0] * (kind == "process_cpu")
            stored[kind, name] += values[0]

    assert +cpu_ns == service.cpu_ns
    assert sum(ns for (kind, _), ns in stored.items() if kind.startswith("wall")) == service.true_ns.total()
    weight_ns = stored["process_cpu", "parse"] + stored["sampling_surplus", "parse"]
    assert weight_ns == pytest.approx(service.sampled_ns[steps[-1]], rel=0.01)


def test_a_line_with_few_samples_is_marked_however_large_it_is():
    steps = Step("parse", 10, is_cpu=True), Step("fetch", 40), Step("retry", 8)
    service = SampledService(steps, 1, False, Random(3)).serve(1, 30)
    lines = line_table(service)
    assert [lines[step.function].has_few_samples for step in steps] == [False, False, True]

    service.store(traffic := Traffic(), ALL_UPLOADS)
    querier, sel = traffic.stored()[0], replace(traffic.selection("{}", RANGE), profile_type=WALL_TIME)
    assert [has_few_samples(querier, sel, lines[name].site) for name in ("fetch", "retry")] == [False, True]
    assert not has_few_samples(querier, replace(sel, profile_type=QUERY_DURATION), lines["retry"].site)


def compared(before: SampledService, after: SampledService):
    traffic = Traffic()
    for version, service in (("1", before), ("2", after)):
        service.store(traffic, 2, version=version)
    sides = (traffic.selection(f'{{version="{version}"}}', RANGE) for version in "12")
    return PerCallComparer(*traffic.stored()).compare(*sides, 0.02).value


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_denser_sampling_of_the_same_code_is_no_change(seed):
    steps = MIXES["a rare slow path"]
    sparse, dense = (SampledService(steps, *how, Random(seed)).serve(5, 4000) for how in ((64, True), (1, False)))

    comparison = compared(sparse, dense)

    assert (comparison.verdict, [one for one in comparison.findings if one.is_certain]) == ("equal", [])
    assert comparison.left.total == sparse.cpu_ns.total()


@pytest.mark.parametrize(("calls", "named"), [(40, []), (400, ["fetch"])])
def test_a_verdict_names_a_line_only_with_enough_samples(calls, named):
    before, after = (
        SampledService((Step("parse", 0.2, is_cpu=True), Step("fetch", ms)), 1, True, Random(3)).serve(0.1, calls)
        for ms in (1, 17)
    )

    [change] = compared(before, after).handlers

    assert change.is_worse
    assert [cause.site.function for cause in change.causes.values()] == named
