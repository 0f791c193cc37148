"""Services that are read together get the results that each would get alone, with far fewer queries."""

import random
from dataclasses import replace
from operator import itemgetter

import pytest

from ingest.insights.calls.kinds import CallKinds
from ingest.insights.findings.call_series import read_series
from ingest.insights.findings.checks import CHECKS, RISES, SERVICES
from ingest.insights.findings.minute_batches import read_minute_series
from ingest.insights.findings.scope import CheckResult, CheckScope
from ingest.insights.findings.service_batch import BATCH_SERVICES, ServiceBatch
from ingest.insights.findings.state import FindingsState
from ingest.insights.findings.watch import CheckRun
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.reasons import Reason, Rejection
from ingest.querier.types import QueryRejectedError, Selection
from phlareweb.common.profiles.call_types import CALL_DURATION, CALLS, FAILURES, STALL_TIME, STALLS
from phlareweb.common.profiles.process_state import CGROUP_LIMIT, CGROUP_USAGE, RESIDENT
from tests.support.findings.checks import analyse, sources_of
from tests.support.findings.tenant import CPU, MINUTE_MS, Tenant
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


def selection_of(service: str) -> Selection:
    return replace(RECENT, matchers=(Matcher("service_name", "=", service),))


def read_alone(querier, service: str) -> dict:
    return read_series(querier, KINDS, selection_of(service), MINUTE_MS)


def read_in_batch(querier, results: dict, service: str, next_services: list[str]) -> dict:
    batch = ServiceBatch(service, next_services, results)
    return read_minute_series(sources_of(querier).read_minutes, batch, KINDS, selection_of(service))


@pytest.mark.parametrize("seed", range(8))
def test_a_batch_gives_each_service_the_series_of_its_own_query(seed: int) -> None:
    choices, tenant = random.Random(seed), Tenant()
    for _ in range(150):
        labels = {"service_name": choices.choice(NAMES), "route": choices.choice(["/", "/cart", "/health"])}
        minutes_ago = choices.randrange(40)
        add_calls(tenant, minutes_ago, choices.randint(1, 90), choices.uniform(1, 500), **labels)
        if choices.random() < 0.2:
            tenant.add(FAILURES, minutes_ago, {"view": 1}, method="GET", **labels)
    querier, results = tenant.querier(), {}
    services = choices.sample([*NAMES, "silent"], 8)
    expected = [as_lists(read_alone(querier, service)) for service in services]
    tenant.sources.asked = 0

    found = [read_in_batch(querier, results, name, services[at + 1 :]) for at, name in enumerate(services)]

    assert any(expected)
    assert list(map(as_lists, found)) == expected
    assert tenant.sources.asked == 4  # the totals and the rows, each after its digests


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
    tenant, results = Tenant(), {}
    for service in ("blog", "huge", "shop"):
        add_calls(tenant, 5, 10, 20, service_name=service, route="/")
    querier = RejectingQuerier(tenant.querier())

    assert read_in_batch(querier, results, "blog", ["huge", "shop"])
    with pytest.raises(QueryRejectedError):
        read_in_batch(querier, results, "huge", ["shop"])
    assert read_in_batch(querier, results, "shop", [])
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


def uneven_fleet(seed: int) -> Tenant:
    """Some services have had a deploy, which may have been rolled back. Some stall, and some near their limit."""
    choices, tenant = random.Random(seed), Tenant()
    for service in (*NAMES, *(f"shop-{number}" for number in range(10))):
        age, deployed, withdrawn = choices.choice([12, 40, 70]), choices.randint(0, 9), choices.choice([0, 0, 6])
        stalls, growth = choices.choice([0, 0, 3]), choices.choice([0, 0, 20_000])
        own = {"service_name": service, choices.choice(["pod", "zone"]): "a"}
        for minutes_ago in range(age):
            labels = own | {"version": "2" if withdrawn < minutes_ago + 1 <= deployed else "1"}
            tenant.add(CPU, minutes_ago + 1, {"main": 1e9}, **labels)
            tenant.add(RESIDENT, minutes_ago + 1, {"heap": 1e8}, **own)
            tenant.add(CGROUP_LIMIT, minutes_ago + 1, {"cgroup": 2_000_000}, **own)
            tenant.add(CGROUP_USAGE, minutes_ago + 1, {"cgroup": 1_900_000 - growth * minutes_ago}, **own)
            if stalls or minutes_ago == 5:
                tenant.add(STALLS, minutes_ago + 1, {"main": stalls or 1}, **labels)
                tenant.add(STALL_TIME, minutes_ago + 1, {"main": 2e9}, **labels)
    return tenant


@pytest.mark.generated
@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("name", ["releases", "limits", "stalls"])
def test_a_run_gives_each_service_the_result_of_its_own_check_with_fewer_queries(name: str, seed: int) -> None:
    tenant, now_ms = uneven_fleet(seed), NOW_MS - 1
    sources, check = sources_of(tenant.querier()), next(check for check in CHECKS if check.name == name)
    inventory = analyse(sources, FindingsState(), now_ms, [SERVICES])
    subjects = {service: sent for service, sent in inventory.services.items() if check.needs(sent)}
    tenant.sources.asked = 0
    alone = {
        service: check.run(CheckScope(sources, now_ms, service, sent), CheckResult())
        for service, sent in subjects.items()
    }
    requests_of_all, tenant.sources.asked = tenant.sources.asked, 0

    rows = CheckRun(check, inventory, 60_000, now_ms, now_ms).run(sources, lambda: 0.0)

    assert len({repr(result) for result in alone.values()}) > 2
    assert {key.service: row.result for key, row in rows.items()} == alone
    assert tenant.sources.asked <= requests_of_all - len(subjects)


def test_what_was_read_ahead_serves_only_an_equal_selection() -> None:
    def read(sel: Selection) -> list[tuple[str, int]]:
        return [(name, sel.start_ms) for name in ("blog", "shop") if sel.matchers[0].matches(name)]

    results, later = {}, replace(selection_of("shop"), start_ms=NOW_MS)
    ServiceBatch("blog", ["shop"], results).read("starts", selection_of("blog"), read, itemgetter(0))

    assert ServiceBatch("shop", [], results).read("starts", later, read, itemgetter(0)) == [("shop", NOW_MS)]
