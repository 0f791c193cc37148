"""Stuck calls and deaths are findings, and nothing else that takes long or ends is. The current time is second 0."""

from collections.abc import Iterable
from itertools import count

import pytest

from ingest.insights.findings.deaths import check_deaths
from ingest.insights.findings.findings import Finding
from ingest.insights.findings.kinds import FindingKind
from ingest.insights.findings.scope import CheckResult, CheckScope
from ingest.insights.findings.stuck_calls import check_stuck_calls
from ingest.insights.process_state.documents import deaths_document
from ingest.insights.process_state.reader import ProcessStateReader
from ingest.profiles.limits import Limits
from ingest.querier.fanout import QueryFanout
from ingest.querier.service import Querier
from ingest.querier.types import Selection
from phlareweb.agent.schemas import EARLIER_SAMPLE
from phlareweb.common.profiles.process_state import DEATHS, HEAP_PEAK, RESIDENT
from tests.support.findings.checks import sources_of
from tests.support.findings.simulated_process import MIB, PAY, Call, SimulatedProcess, added, at_line, steady, tenant_of
from tests.support.querying.memory_sources import NOW_MS, TENANT

HOUR, DAY = 3600, 86_400
JOB = (("task", "export"),)
SECOND_PROCESS = (("host", "web-1"), ("process", "1"), ("service_name", "shop"))


def findings_at(seconds: Iterable[int], *processes: SimulatedProcess) -> dict[int, tuple[Finding, ...]]:
    """Run the check at each time, and return its non-empty results."""
    sources, stuck, deaths, results = sources_of(tenant_of(*processes).querier()), CheckResult(), CheckResult(), {}
    for at in seconds:
        scope = CheckScope(sources, NOW_MS + 1000 * at)
        stuck, deaths = check_stuck_calls(scope, stuck), check_deaths(scope, deaths)
        results[at] = stuck.findings + deaths.findings
    return {at: findings for at, findings in results.items() if findings}


def test_a_deadlock_is_a_finding_within_90_seconds_and_until_it_ends() -> None:
    hung = [Call(start, -100 - start) for start in (-399, -390, -380)]
    results = findings_at(range(-420, 1, 15), SimulatedProcess().serve(-900, 0, [*steady(-900, -400), *hung]))
    assert (min(results), max(results)) == (-315, -105)
    [finding] = results[-300]
    assert finding.text == (
        "3 calls of POST /pay in shop are stuck, the oldest in pay (views.py:12) for 89 s. "
        "Its calls usually end within 414 ms."
    )
    assert finding.path.startswith("/endpoint?service=shop&route=%2Fpay&method=POST")
    assert {findings[0].since_ms for findings in results.values()} == {NOW_MS - 399_000}


def test_a_stuck_call_is_reported_with_its_pid_and_the_holder_of_its_lock() -> None:
    notes = (added("[pid: 12]"), added("[lock holder: GET /export]"), added("[lock held, seconds: 99]"))
    hung = Call(-100, stack=(*notes, *at_line(12)))
    [finding] = findings_at([0], SimulatedProcess().serve(-900, 0, [*steady(-900, -400), hung]))[0]
    assert finding.text.startswith(
        "1 call of POST /pay in shop is stuck in pay (views.py:12) for 90 s (pid 12). "
        "The call waits for a lock that GET /export has held for 99 s. Its calls"
    )
    assert [piece.text for piece in finding.condition.note if not piece.is_written] == ["GET /export"]
    assert finding.condition.note[0].text == "The oldest call has pid 12."


def test_snapshots_are_added_over_processes_but_not_over_time_and_one_line_is_one_finding() -> None:
    first = SimulatedProcess().serve(-900, 0, [*steady(-900, -400), *steady(-900, -400, labels=JOB), Call(-200)])
    second = SimulatedProcess(SECOND_PROCESS, NOW_MS - 3333).serve(-900, 0, [Call(-150), Call(-100, labels=JOB)])
    [finding] = findings_at([0], first, second)[0]
    assert finding.text.startswith("3 calls of POST /pay and 1 other endpoint in shop are stuck")


def test_the_calls_of_a_host_that_has_vanished_are_not_stuck() -> None:
    results = findings_at([-200, -150], SimulatedProcess().serve(-900, -200, [*steady(-900, -400), Call(-400)]))
    assert list(results) == [-200]


def test_neither_killed_calls_nor_one_past_incident_make_hanging_usual() -> None:
    process = SimulatedProcess()
    for day in (1, 2, 3):
        start = -day * DAY
        process.serve(start, start + 300, [*steady(start, start + 300, every=0.5), Call(start)], "signal SIGKILL")
    process.serve(-3000, -1500, [*steady(-3000, -1500), Call(-2900, 1200)]).serve(-100, 0, [Call(-100)])
    assert [finding.kind for finding in findings_at([0], process)[0]] == [FindingKind.STUCK]


def test_a_job_is_stuck_once_it_takes_far_longer_than_in_earlier_nights() -> None:
    process = SimulatedProcess(interval=60)
    for night in range(1, 4):
        process.serve(-night * DAY, -night * DAY + 660, [Call(-night * DAY, 600, JOB)])
    results = findings_at(range(-2 * HOUR, 1, 600), process.serve(-2 * HOUR, 0, [Call(-2 * HOUR, labels=JOB)]))
    assert min(results) == -600


def test_a_route_that_has_never_finished_is_stuck_after_a_quarter_of_an_hour() -> None:
    results = findings_at([-300, 0], SimulatedProcess().serve(-1000, 0, [Call(-1000)]))
    assert [findings[0].text.partition(". ")[2] for findings in results.values()] == [
        "No call of this route has finished in the last days."
    ]


def _deploys() -> list[SimulatedProcess]:
    calls = [*steady(-1800, 0), *steady(-1800, 0, seconds=25, every=20)]
    return [
        SimulatedProcess((*SECOND_PROCESS, ("version", str(start)))).serve(
            start, start + 600, [call for call in calls if start <= call.start < start + 600], "signal SIGTERM"
        )
        for start in (-1800, -1200, -600)
    ]


def _recycled_workers() -> list[SimulatedProcess]:
    process = SimulatedProcess()
    for start in range(-1800, 0, 45):
        process.serve(start, start + 44, steady(start, start + 42), "exit status 0")
    return [process]


def _first_ten_minute_job() -> list[SimulatedProcess]:
    return [SimulatedProcess().serve(-1800, 0, [*steady(-1800, 0), Call(-1000, 600, JOB)])]


def _hourly_ten_minute_job() -> list[SimulatedProcess]:
    process = SimulatedProcess(interval=30)
    for hour, seconds in enumerate((1200, 600, 400, 610, 580)):
        process.serve(-1800 - hour * HOUR, -hour * HOUR, [Call(-1500 - hour * HOUR, seconds, JOB)])
    return [process]


def _first_long_polls() -> list[SimulatedProcess]:
    return [SimulatedProcess().serve(-1800, 0, [*steady(-1800, -900), *steady(-900, 0, seconds=60, every=61)])]


def _long_polls_that_time_out_only_at_night() -> list[SimulatedProcess]:
    process = SimulatedProcess(interval=30)
    for start in (-2 * DAY, -DAY):
        process.serve(start, start + 600, [*steady(start, start + 300, every=0.5), Call(start + 290, 300)])
    return [process.serve(-1800, 0, steady(-1800, 0, seconds=300, every=301))]


def _streams() -> list[SimulatedProcess]:
    stream = (("call_kind", "stream"), *PAY)
    return [SimulatedProcess().serve(-1800, 0, [*steady(-1800, 0, labels=stream), Call(-1800, labels=stream)])]


def _idle_at_night() -> list[SimulatedProcess]:
    return [SimulatedProcess().serve(-1800, 0, [*steady(-1800, -1500), Call(-1501, 2)])]


@pytest.mark.generated
@pytest.mark.parametrize(
    "scenario",
    [
        _deploys,
        _recycled_workers,
        _first_ten_minute_job,
        _hourly_ten_minute_job,
        _first_long_polls,
        _long_polls_that_time_out_only_at_night,
        _streams,
        _idle_at_night,
    ],
)
def test_healthy_services_have_no_finding(scenario) -> None:
    assert findings_at(range(-1800, 1, 45), *scenario()) == {}


def test_a_death_names_its_cause_line_and_memory_and_is_listed_for_twelve_hours() -> None:
    start = -14 * HOUR
    process = SimulatedProcess().serve(start, start + 100, [], "unknown")
    process.serve(start + 200, start + 300, [Call(start + 290, stack=at_line(30, "export"))], "out of memory")
    process.send(HEAP_PEAK, start + 300, at_line(5, "load_all_rows"), 400 * MIB)
    results = findings_at([start + 90, start + 110, start + 310, start + 12 * HOUR, start + 13 * HOUR], process)
    assert {at - start: findings[0].text for at, findings in results.items()} == {
        110: "A process of shop on web-1 died (cause unknown). It was last in handle (server.py:1).",
        **dict.fromkeys(
            (310, 12 * HOUR),
            "A process of shop on web-1 died (out of memory). It was last in export (views.py:30), serving POST /pay. "
            "load_all_rows (views.py:5) held 400 MiB. 1 more died in the 4 min before, since 2027-01-14 18:01:40 UTC.",
        ),
    }
    [latest] = results[start + 310]
    assert (latest.title, latest.since_ms) == ("2 processes died in 4 min", NOW_MS + 1000 * (start + 300))


def test_a_crash_is_not_blamed_on_the_line_of_an_earlier_sample() -> None:
    call = Call(-110, stack=(*at_line(30, "export"), added(EARLIER_SAMPLE[0])))
    process = SimulatedProcess().serve(-300, -100, [call], "signal SIGSEGV")

    [finding] = findings_at([0], process)[0]

    assert finding.text.endswith(
        "The line of the crash is unknown; the last sample before it was in export (views.py:30)."
    )
    assert (finding.cause, finding.condition.cause.site) == ("", None)


def test_a_death_keeps_its_stack_if_the_range_is_cut_by_a_moving_limit() -> None:
    tenant = tenant_of(SimulatedProcess().serve(-300, -100, [Call(-110)], "signal SIGSEGV"))
    tenant.querier()  # stores the profiles
    sources = tenant.sources
    limits, clock = Limits(max_query_lookback_ns=HOUR * 10**9), count(NOW_MS)
    querier = Querier(QueryFanout(sources, sources, sources, 1.0, max_blocks=100), lambda _: limits, clock.__next__)
    document = deaths_document(
        ProcessStateReader(querier), Selection((TENANT,), (), None, NOW_MS - DAY * 1000, NOW_MS), 1
    )
    assert [(death["time_ms"], death["stack"]["line"]["line"]) for death in document["deaths"]] == [
        (NOW_MS - 100_000, 12)
    ]


@pytest.mark.parametrize(
    ("sizes_mib", "growth"),
    [
        ([30, *range(60, 201, 20)], (60, 200)),
        ([*range(60, 400, 20), 30, 60, 61, 60, 62, 61], None),
        ([30, 60, 150, 200, 200, 201, 200, 200, 201], None),
    ],
    ids=["leak", "its predecessor leaked", "warm-up"],
)
def test_a_kill_is_blamed_on_growing_memory_and_never_on_an_idle_line(
    sizes_mib: list[int], growth: tuple | None
) -> None:
    process = SimulatedProcess()
    for age, size_mib in enumerate(reversed(sizes_mib)):
        process.send(RESIDENT, -20 - 10 * age, (added("[anonymous memory]"),), size_mib * MIB)
    process.send(DEATHS, -20, (*at_line(5, "select"), added("signal SIGKILL")), 1)

    [cause] = (finding.condition.cause for finding in findings_at([0], process)[0])
    assert (cause.site, cause.memory_bytes) == (None, growth and tuple(size * MIB for size in growth))
