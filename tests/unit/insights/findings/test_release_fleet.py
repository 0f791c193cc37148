"""Many releases are judged with shared reads, and each gets the verdict that it would get alone."""

from dataclasses import dataclass, field, replace
from random import Random

import pytest

from ingest.insights.calls.reader import CallReader
from ingest.insights.findings import releases
from ingest.insights.findings.checks import RELEASES, SERVICES
from ingest.insights.findings.state import CheckKey, FindingsState
from ingest.insights.findings.thresholds import MIN_POINTS
from ingest.insights.releases.comparer import PerCallComparer
from ingest.insights.releases.verdicts import SMALLEST_CHANGE, ReleaseVerdicts
from ingest.profiles.limits import Limits
from ingest.profiles.reasons import Reason, Rejection
from ingest.querier.service import Querier
from ingest.querier.shared_reads import sharing_reads
from ingest.querier.types import QueryRejectedError
from tests.support.comparing.requests import View, Work, serve
from tests.support.comparing.shop_releases import CART, FAILING, N_PLUS_1, ORDER, PARTNER, SITE, STOCK, plus, released
from tests.support.comparing.traffic import Traffic
from tests.support.findings.checks import analyse, sources_of
from tests.support.findings.slower_release import SLOWER
from tests.support.findings.tenant import CPU, MINUTE_MS, Tenant
from tests.support.querying.memory_sources import NOW_MS

#: Takes about 2 % of the CPU time, so that a change of it counts only with some thresholds.
SMALL = View("GET /small", 0.5, (Work("small", 80, 2),))
CHANGES = (
    [*SITE, SMALL],
    [*SITE, replace(SMALL, work=(Work("small", 80, 3),))],
    [plus(CART, FAILING), ORDER, STOCK],
    [CART, plus(ORDER, N_PLUS_1), STOCK],
    [CART, ORDER, plus(STOCK, replace(PARTNER, wait_ms=550))],
    [plus(view, Work("audit", 3, 15)) for view in SITE],
)


def comparer_of(querier: Querier) -> PerCallComparer:
    return PerCallComparer(querier, CallReader(querier, lambda _: None, lambda _: Limits()))


@dataclass
class MemoryVerdicts:
    by_service: dict = field(default_factory=dict)

    def count_deletions(self, sel) -> int:
        return 0

    def put(self, before, after, verdict) -> None:
        self.by_service[after.matchers[0].value] = (*verdict.sides(before, after), verdict.comparison)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
@pytest.mark.generated
@pytest.mark.release
def test_each_verdict_of_an_uneven_fleet_is_that_of_its_release_alone(seed: int) -> None:
    choices, traffic = Random(seed), Traffic(rng=Random(seed))
    for number, views in enumerate(CHANGES):
        started_s, deployed_s = choices.randrange(700, 850), choices.randrange(1000, 1180)
        for pod in "ab"[: choices.randint(1, 2)]:
            labels = {"service_name": f"shop-{number}", "pod": pod}
            serve(traffic, (started_s, deployed_s), CHANGES[0], version=f"{number}.1", **labels)
            serve(traffic, (deployed_s, 1800), views, version=f"{number}.2", **labels)
    querier, store, now_ms = traffic.stored()[0], MemoryVerdicts(), traffic.start_ms + 1_800_000
    verdicts = ReleaseVerdicts(querier, comparer_of(querier), store, lambda: now_ms)
    sources = sources_of(querier, comparer=comparer_of(querier), verdicts=verdicts)

    analyse(sources, FindingsState(), now_ms, [SERVICES, replace(RELEASES, follows=None)])

    assert len(store.by_service) == len(CHANGES)
    assert {comparison.verdict for *_, comparison in store.by_service.values()} >= {"equal", "slower"}
    for before, after, comparison in store.by_service.values():
        assert comparison == comparer_of(querier).compare(before, after, SMALLEST_CHANGE).value


@pytest.mark.slow
def test_shared_work_does_not_carry_a_result_over_to_another_threshold() -> None:
    traffic = released([CART, ORDER, replace(STOCK, work=(Work("stock", 30, 30), PARTNER))])
    thresholds = 1.0, SMALLEST_CHANGE, 1.0
    querier = traffic.stored()[0]
    sides = [traffic.selection(f'{{version="{version}"}}', (-2400, 1200)) for version in "12"]
    alone = [comparer_of(querier).compare(*sides, threshold) for threshold in thresholds]

    with sharing_reads():
        shared = [comparer_of(querier).compare(*sides, threshold) for threshold in thresholds]

    assert [bool(result.value.handlers) for result in alone] == [False, True, False]
    assert shared == alone


def test_the_second_comparison_of_a_release_repeats_no_costly_read_even_with_another_comparer(monkeypatch) -> None:
    traffic = released(SITE, seconds=100)
    querier = traffic.stored()[0]
    sides = [traffic.selection(f'{{version="{version}"}}', (-2400, 1200)) for version in "12"]
    with sharing_reads():
        comparer_of(querier).compare(*sides, MIN_POINTS / 100)
        for owner, name in ((Querier, "comparison_side"), (Querier, "process_series"), (CallReader, "series")):
            monkeypatch.delattr(owner, name)

        assert comparer_of(querier).compare(*sides, SMALLEST_CHANGE).value.verdict == "equal"


class RejectingComparer:
    """Rejects the comparisons of the service "huge"."""

    def __init__(self, querier: Querier) -> None:
        self.querier = querier

    def compare(self, left, right, smallest_change):
        if right.matchers[0].value == "huge":
            raise QueryRejectedError(Rejection(Reason.QUERY_LIMIT, "Too many series."))
        return replace(self.querier.count(right), value=SLOWER)


def deployed_fleet(seed: int) -> Tenant:
    """The services upload at different rates. Some return to a release that they ran hours ago."""
    choices, tenant = Random(seed), Tenant()
    for service in ("huge", *(f"shop-{number}" for number in range(6))):
        deployed, interval, is_rollback = choices.randint(100, 150), choices.randint(4, 8), choices.random() < 0.5
        for minutes_ago in range(1, 270, interval):
            is_new = minutes_ago <= deployed or (is_rollback and minutes_ago > deployed + 40)
            tenant.add(CPU, minutes_ago, {"main": 1e9}, service_name=service, version="2" if is_new else "1")
    return tenant


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
def test_releases_are_compared_again_as_if_each_were_counted_alone_with_fewer_queries(seed: int, monkeypatch) -> None:
    tenant = deployed_fleet(seed)
    querier = tenant.querier()
    sources = sources_of(querier, comparer=RejectingComparer(querier))

    def history() -> tuple[list[FindingsState], int]:
        states, tenant.sources.asked = [FindingsState()], 0
        for minutes_ago in range(96, 0, -12):
            states.append(analyse(sources, states[-1], NOW_MS - minutes_ago * MINUTE_MS, [SERVICES, RELEASES]))
        return states, tenant.sources.asked

    batched, batched_requests = history()
    monkeypatch.setattr(releases, "_may_have_doubled", lambda *_: True)
    alone, requests = history()

    key = CheckKey(RELEASES.name, "shop-0")
    assert len({release.profiles for state in alone for release in (state.row(key).result.state or {}).values()}) > 1
    assert batched == alone
    assert batched[-1].failed == {"Too many series.": ["huge"]}
    assert batched_requests < requests
