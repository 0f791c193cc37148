"""Alerts of the form survive calls that hang. Hand-written rules, and the metrics, mean what they always meant."""

from functools import partial

import pytest

from ingest.alerting.rules.evaluation import States, evaluate
from ingest.alerting.rules.groups import Group, Rule
from ingest.insights.process_state.history import DurationHistory
from ingest.insights.process_state.metrics import ProcessStateMetrics
from ingest.insights.process_state.reader import ProcessStateReader
from ingest.promql.evaluate import Evaluator, Range, Value
from ingest.promql.parser import parse
from ingest.querier.profile_metrics import ProfileMetrics
from ingest.querier.service import Querier
from phlareweb.common.profiles.call_types import WALL_TIME
from phlareweb.common.profiles.process_state import RUNNING_CALLS
from tests.support.findings.simulated_process import PAY, Call, SimulatedProcess, at_line, steady, tenant_of
from tests.support.querying.memory_sources import NOW_MS, TENANT
from tests.support.querying.profile_metrics import Hours

#: As the form has written them since version 0.9.
SLOW = Rule(
    "p95 duration above 300 ms",
    'profile_call_duration_seconds{service_name="shop", quantile="0.95"} > 0.3',
    True,
    labels=(("phlare_measure", "duration"),),
)
FAILING = Rule(
    "Failure rate above 5 %", "profile_call_failure_ratio{} > 0.05", True, labels=(("phlare_measure", "failures"),)
)
SLOW_WITHOUT_STREAMS = Rule("Slow", SLOW.expr.replace("}", ', call_kind!="stream"}'), True, labels=SLOW.labels)
START = -1200
BAD_MINUTES = [call._replace(failure="KeyError") for call in steady(START, START + 120)]
#: They hang from the third minute to the fifteenth.
HUNG = [Call(start, START + 890 - start) for start in range(START + 120, START + 420, 10)]


def _query(querier: Querier, expr: str, when: Range) -> Value:
    process_state = ProcessStateMetrics(ProcessStateReader(querier), DurationHistory())
    return Evaluator(ProfileMetrics(querier, Hours(), (TENANT,), process_state), when).evaluate(parse(expr))


def story(rule: Rule, process: SimulatedProcess, minutes: range = range(1, 15)) -> str:
    """Return the first letter of the alert's state after each minute, or a dot."""
    run_query, letters = partial(_query, tenant_of(process).querier()), ""
    states: States = {}
    for minute in minutes:
        now_ms = NOW_MS + 1000 * START + 60_000 * minute
        states = evaluate(Group("g", (rule,), offset_ms=0), states, now_ms, run_query, lambda _: None, lambda: 0.0)
        [state] = states.values()
        assert not state.error
        letters += "".join(alert.state[0] for alert in state.alerts) or "."
    return letters


def serving(*calls: Call, ending: str = "") -> SimulatedProcess:
    return SimulatedProcess().serve(START, 0, calls, ending)


@pytest.mark.parametrize("rule", [SLOW, SLOW_WITHOUT_STREAMS, FAILING])
def test_a_deadlock_does_not_resolve_an_alert_of_the_form(rule: Rule) -> None:
    assert story(rule, serving(*BAD_MINUTES, *HUNG)) == "f" * 14


@pytest.mark.parametrize("rule", [SLOW, FAILING])
def test_nor_do_a_few_fast_calls_beside_many_that_hang(rule: Rule) -> None:
    assert story(rule, serving(*BAD_MINUTES, *HUNG, *steady(START + 120, 0, seconds=0.01))) == "f" * 14


def test_nor_does_a_deadlock_under_a_profiler_that_reports_no_running_calls() -> None:
    process = serving(*BAD_MINUTES, *HUNG)
    for kind, time_ms in [key for key in process.profiles if key[0] == RUNNING_CALLS]:
        del process.profiles[kind, time_ms]
        process.send(WALL_TIME, (time_ms - NOW_MS) / 1000 - 10, at_line(12), 10**10, PAY)
    assert story(SLOW, process) == "f" * 14


def test_missed_evaluations_are_held_too() -> None:
    assert story(SLOW, serving(*BAD_MINUTES, *HUNG), range(1, 15, 12)) == "ff"


@pytest.mark.parametrize(
    "later",
    [
        pytest.param([], id="the traffic stops"),
        pytest.param([HUNG[0], *steady(START + 120, 0, seconds=0.01)], id="one call of hundreds still hangs"),
        pytest.param([call._replace(labels=(("route", "/other"),)) for call in HUNG], id="another route hangs"),
    ],
)
def test_the_alert_still_resolves_if(later: list[Call]) -> None:
    assert story(SLOW, serving(*BAD_MINUTES, *later)) == "f" * 6 + "r" * 8


@pytest.mark.parametrize(
    "rule", [Rule("Slow", SLOW.expr, True), Rule("Slow", f"max({SLOW.expr})", True, labels=SLOW.labels)]
)
def test_a_hand_written_expression_resolves_when_its_result_disappears(rule: Rule) -> None:
    assert story(rule, serving(*BAD_MINUTES, *HUNG)) == "f" * 6 + "r" * 8


@pytest.mark.parametrize(
    ("expr", "expected"),
    [
        ('profile_stuck_calls{service_name="shop", route="/pay"} > 0', "...fffffffffffr"),
        ('profile_running_calls{service_name="shop"} == 30', "......ffffffffr"),
        ('absent(profile_finished_calls{service_name="shop"})', "......ffffffffr"),
        ('absent(profile_service_value{service_name="shop"})', "." * 15),
    ],
)
def test_the_other_measures_of_the_form_follow_a_deadlock(expr: str, expected: str) -> None:
    assert story(Rule("A", expr, True), serving(*BAD_MINUTES, *HUNG), range(1, 16)) == expected


def test_a_death_fires_for_five_minutes_and_silence_from_then_on() -> None:
    process = SimulatedProcess().serve(START, START + 150, steady(START, START + 140), "signal SIGSEGV")
    assert story(Rule("A", "profile_process_deaths{} == 1", True), process, range(1, 9)) == "..fffffr"
    assert (
        story(Rule("A", 'absent(profile_service_value{service_name="shop"})', True), process, range(1, 7)) == "...fff"
    )
