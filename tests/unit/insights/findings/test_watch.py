"""Each service is checked on its own, fairly, and with a bounded delay."""

from dataclasses import dataclass, field

import pytest
from msgspec.structs import replace

from ingest.insights.findings.checks import RELEASES, SERVICES, Check, Lane
from ingest.insights.findings.releases import waiting_releases
from ingest.insights.findings.scope import CheckResult, CheckScope, ServiceInventory
from ingest.insights.findings.state import CheckKey, CheckRow, FindingsState
from ingest.insights.findings.watch import CheckRun
from ingest.querier.types import QueryResult, SourceReport, UnavailableError
from tests.support.findings.checks import analyse, sources_of
from tests.support.findings.slower_release import SLOWER
from tests.support.findings.tenant import CPU, HourlySums, Tenant
from tests.support.querying.memory_sources import NOW_MS

MINUTE_MS, HOUR_MS = 60_000, 3_600_000
#: The time of the last analysis: half past the hour, so the current hour ends 30 minutes later.
TRIED_MS = 1000 * HOUR_MS + 30 * MINUTE_MS


@pytest.mark.parametrize(
    ("last_push_after", "minutes", "is_due"),
    [(1, 1, True), (0, 2, True), (0, 0, False), (-25, 20, False), (-25, 40, True), (-600, -600, True)],
    ids=["new profiles", "came during the run", "too soon", "nothing new", "an hour is over", "clock set back"],
)
def test_when_the_next_run_is_due(last_push_after: int, minutes: int, is_due: bool) -> None:
    last_push_ms, now_ms = (TRIED_MS + one * MINUTE_MS for one in (last_push_after, minutes))
    state = FindingsState.of([CheckRow(CheckKey("services"), tried_ms=TRIED_MS)])
    assert bool(CheckRun(SERVICES, state, MINUTE_MS, last_push_ms, now_ms).due()) == is_due


def listed(*services: str) -> CheckRow:
    return CheckRow(CheckKey("services"), CheckResult(state=dict.fromkeys(services, ServiceInventory())))


def test_an_exception_affects_only_its_own_row_which_keeps_its_result() -> None:
    def count(scope: CheckScope, last: CheckResult) -> CheckResult:
        return CheckResult(state=(last.state or 0) + 1)

    def fail(scope: CheckScope, last: CheckResult) -> CheckResult:
        return {}["secret"] if last.state and scope.service == "a" else count(scope, last)

    checks = [Check(run.__name__, Lane.MINUTE, run, lambda _: True, state_type=int) for run in (fail, count)]
    state = FindingsState.of([listed("a", "b")])
    for minute in range(3):
        state = analyse(sources_of(Tenant().querier()), state, TRIED_MS + minute * MINUTE_MS, checks)

    assert [[row.result.state for row in state.rows_of(check)] for check in checks] == [[1, 3], [3, 3]]
    assert state.failed == {"The check 'fail' raised KeyError. See the worker's log.": ["a"]}
    assert state.row(CheckKey("fail", "a")).failing_ms == TRIED_MS + MINUTE_MS


@pytest.mark.parametrize(("minutes", "due"), [(1, ["cheap"]), (19, ["cheap"]), (20, ["slow", "cheap"])])
def test_a_slow_check_delays_only_its_own_service_and_not_for_long(minutes: int, due: list[str]) -> None:
    check = Check("memory", Lane.BACKGROUND, lambda _, last: last, lambda _: True, longest_pause_minutes=20)
    cheap = CheckRow(CheckKey("memory", "cheap"), tried_ms=TRIED_MS, took_ms=50)
    slow = CheckRow(CheckKey("memory", "slow"), tried_ms=TRIED_MS - 1, took_ms=110_000)
    state, now_ms = FindingsState.of([listed("cheap", "slow"), cheap, slow]), TRIED_MS + minutes * MINUTE_MS
    assert [key.service for key in CheckRun(check, state, MINUTE_MS, now_ms, now_ms).due()] == due


@dataclass
class SlowComparer:
    """Takes three seconds per comparison, and fails for the first service."""

    seconds: float = 0.0
    compared: list[str] = field(default_factory=list)

    def compare(self, left, right, smallest_change):
        self.seconds += 3
        if right.matchers[0].value == "s00":
            raise UnavailableError("The bucket is down.")
        self.compared.append(right.matchers[0].value)
        return QueryResult(SLOWER, SourceReport(), 0)


def test_twenty_simultaneous_deploys_wait_and_have_their_verdict_within_15_minutes() -> None:
    tenant, comparer, services = Tenant(), SlowComparer(), [f"s{number:02}" for number in range(21)]
    for service in services:
        for ago in range(1, 40):
            tenant.add(CPU, ago, {"main": 1e9}, service_name=service, version="1" if ago > 15 else "2")
    querier, state = tenant.querier(), FindingsState()
    sources = sources_of(querier, HourlySums(querier), comparer)
    first_ms = NOW_MS - 7 * MINUTE_MS
    for now_ms in range(first_ms, NOW_MS, 15_000):
        state = analyse(sources, state, now_ms, monotonic=lambda: comparer.seconds)
        if now_ms == first_ms:
            waiting = [one.text for one in waiting_releases(state.releases, now_ms)]
            assert waiting == [f"{one} 2 will be compared with 1 in 1 minute." for one in services]
    assert sorted(comparer.compared) == sorted(one.text.split()[0] for one in state.findings) == services[1:]
    assert [one.service for one in waiting_releases(state.releases, NOW_MS)] == ["s00"]
    assert state.failed == {"The bucket is down.": ["s00"]}


@dataclass
class TimedComparer:
    """Takes a quarter of a second per comparison."""

    seconds: float = 0.0

    def compare(self, left, right, smallest_change):
        self.seconds += 0.25
        return QueryResult(SLOWER, SourceReport(), 0)


def test_first_verdicts_begin_when_they_are_due_and_take_most_of_each_tick() -> None:
    tenant, comparer, services = Tenant(), TimedComparer(), [f"s{number:02}" for number in range(60)]
    for service in services:
        for ago in (25, 20, 16, 15, 10, 7):
            tenant.add(CPU, ago, {"main": 1e9}, service_name=service, version="1" if ago > 15 else "2")
    sources, now_ms = sources_of(tenant.querier(), comparer=comparer), NOW_MS - 7 * MINUTE_MS
    state = analyse(sources, FindingsState(), now_ms, [SERVICES, RELEASES])
    assert len(list(waiting_releases(state.releases, now_ms))) == len(services)
    state = FindingsState.of(replace(row, took_ms=1000) for row in state.rows.values())  # would earn the longest pause

    waiting = []
    for tick_ms in (now_ms + MINUTE_MS, now_ms + MINUTE_MS + 15_000):
        state = analyse(sources, state, tick_ms, [RELEASES], lambda: comparer.seconds)
        waiting.append(len(list(waiting_releases(state.releases, tick_ms))))

    assert waiting == [12, 0]
    assert not any(row.result.is_awaited for row in state.rows_of(RELEASES))


def test_an_awaited_subject_comes_first_and_a_failed_one_is_no_longer_awaited() -> None:
    def fail(scope: CheckScope, last: CheckResult) -> CheckResult:
        raise UnavailableError("The bucket is down.")

    check = Check("releases", Lane.BACKGROUND, fail, lambda _: True)
    older = CheckRow(CheckKey("releases", "older"), tried_ms=TRIED_MS - 1)
    awaited = CheckRow(CheckKey("releases", "recent"), CheckResult(is_awaited=True), tried_ms=TRIED_MS)
    now_ms = TRIED_MS + MINUTE_MS
    run = CheckRun(check, FindingsState.of([listed("older", "recent"), older, awaited]), MINUTE_MS, now_ms, now_ms)

    assert run.due() == [awaited.key, older.key]
    assert not run.run(sources_of(Tenant().querier()), lambda: 0.0)[awaited.key].result.is_awaited
