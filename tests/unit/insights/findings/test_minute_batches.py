"""Services that are read together get the series that each would get alone, with far fewer queries."""

from __future__ import annotations

import random
from dataclasses import replace

import pytest

from ingest.insights.calls.kinds import CallKinds
from ingest.insights.findings.call_series import read_series
from ingest.insights.findings.checks import RISES, SERVICES
from ingest.insights.findings.minute_batches import BATCH_SERVICES, MinuteBatches
from ingest.insights.findings.state import FindingsState
from ingest.profiles.call_types import CALL_DURATION, CALLS, FAILURES
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.reasons import Reason, Rejection
from ingest.querier.types import QueryRejectedError, Selection
from tests.support.findings.checks import analyse, sources_of
from tests.support.findings.tenant import MINUTE_MS, Tenant
from tests.support.querying.memory_sources import NOW_MS, TENANT

KINDS = CallKinds("/health")
#: Names that a careless pattern would confuse or reject.
NAMES = ("shop", "shop-2", "sh.p", "shop|blog", "blog", "a b\n", "(", "läden", "\\d", "x" * 1000)
RECENT = Selection((TENANT,), (), None, NOW_MS - 30 * MINUTE_MS, NOW_MS)


def add_calls(tenant: Tenant, minutes_ago: int, calls: int, mean_ms: float, **labels: str) -> None:
    tenant.add(CALLS, minutes_ago, {"view": calls}, method="GET", **labels)
    tenant.add(CALL_DURATION, minutes_ago, {"view": calls * mean_ms * 1e6}, method="GET", **labels)


def as_lists(series: dict) -> dict:
    return {key: steps.table.tolist() for key, steps in series.items()}


def read_alone(querier, service: str) -> dict:
    own = replace(RECENT, matchers=(Matcher("service_name", "=", service),))
    return read_series(querier, KINDS, own, MINUTE_MS)


@pytest.mark.parametrize("seed", range(8))
def test_a_batch_gives_each_service_the_series_of_its_own_query(seed: int) -> None:
    choices, tenant = random.Random(seed), Tenant()
    for _ in range(150):
        labels = {"service_name": choices.choice(NAMES), "route": choices.choice(["/", "/cart", "/health"])}
        minutes_ago = choices.randrange(40)
        add_calls(tenant, minutes_ago, choices.randint(1, 90), choices.uniform(1, 500), **labels)
        if choices.random() < 0.2:
            tenant.add(FAILURES, minutes_ago, {"view": 1}, method="GET", **labels)
    querier, batches = tenant.querier(), MinuteBatches()
    services = choices.sample([*NAMES, "silent"], 8)
    expected = [as_lists(read_alone(querier, service)) for service in services]
    requests_of_all, tenant.sources.asked = tenant.sources.asked, 0

    found = [batches.read(querier, KINDS, RECENT, name, services[at + 1 :]) for at, name in enumerate(services)]

    assert any(expected)
    assert list(map(as_lists, found)) == expected
    assert tenant.sources.asked <= 2 * requests_of_all / len(services)


class RejectingQuerier:
    """Rejects every query that selects the service "huge"."""

    def __init__(self, querier) -> None:
        self.querier, self.rejections = querier, 0

    def totals(self, sel: Selection, *arguments):
        if all(matcher.matches("huge") for matcher in sel.matchers if matcher.name == "service_name"):
            self.rejections += 1
            raise QueryRejectedError(Rejection(Reason.QUERY_LIMIT, "Too many series."))
        return self.querier.totals(sel, *arguments)


def test_a_service_that_exceeds_a_limit_does_not_affect_its_batch() -> None:
    tenant, batches = Tenant(), MinuteBatches()
    for service in ("blog", "huge", "shop"):
        add_calls(tenant, 5, 10, 20, service_name=service, route="/")
    querier = RejectingQuerier(tenant.querier())

    assert batches.read(querier, KINDS, RECENT, "blog", ["huge", "shop"])
    with pytest.raises(QueryRejectedError):
        batches.read(querier, KINDS, RECENT, "huge", ["shop"])
    assert batches.read(querier, KINDS, RECENT, "shop", [])
    assert querier.rejections == 2  # the batch is not tried again


def test_one_slow_service_among_many_is_found_with_a_query_per_batch() -> None:
    tenant, services = Tenant(), [f"shop-{number}" for number in range(BATCH_SERVICES + 10)]
    for service in services:
        for minutes_ago in range(1, 41):
            is_slow = service == "shop-57" and minutes_ago <= 8
            add_calls(
                tenant, minutes_ago, 100, 400 if is_slow else 20 + minutes_ago % 3, service_name=service, route="/"
            )
    querier, now_ms = tenant.querier(), NOW_MS - MINUTE_MS  # late in the hour, when all services read the same range
    sources = sources_of(querier)
    state = analyse(sources, FindingsState(), now_ms - 1, [SERVICES, RISES])  # also caches the earlier hours
    tenant.sources.asked = 0

    state = analyse(sources, state, now_ms, [RISES])

    assert [finding.service for finding in state.findings] == ["shop-57"]
    assert all(row.succeeded_ms == now_ms for row in state.rows_of(RISES))
    assert tenant.sources.asked < len(services)  # most of these requests look for the cause
