"""When a rise begins and ends. Error rates under noise are measured by ``make bench ARGS=findings``."""

import msgspec
import numpy as np
import pytest

from ingest.insights.calls.measures import Measure
from ingest.insights.findings.rise_findings import rise_findings
from ingest.insights.findings.rise_tracking import Rise, RiseTracker
from ingest.insights.findings.series import NO_STEPS, StepTotals
from tests.support.findings.simulated_calls import MINUTE, ROUTE, TASK, SimulatedSeries

pytestmark = pytest.mark.slow


def series_of(levels_ms, measure=Measure.DURATION, handler=ROUTE, per_minute=60):
    """Each level is one minute, whose calls are in its first upload. 0 stands for no calls."""
    calls = np.zeros((len(levels_ms), MINUTE))
    calls[:, 0] = per_minute * (np.array(levels_ms) > 0)
    return SimulatedSeries(handler, measure, calls.ravel(), calls.ravel() * np.repeat(levels_ms, MINUTE) * 1e6, 5)


def listed(series, first_minute=0, every=1):
    """Return the rise of each minute in which one is listed."""
    checks = series.watch(series.checks(first_minute * MINUTE, len(series.calls))[::every])
    return {now // MINUTE: rise for now, rise in checks if rise}


@pytest.mark.parametrize(
    ("levels_ms", "start"),
    [
        pytest.param([*[100] * 30, *[500] * 3] * 2 + [100] * 16 + [200] * 8, 82, id="earlier spikes"),
        pytest.param([100] * 18 + [1000] * 15 + [100] * 12 + [1000] * 12, 18, id="a relapse"),
        pytest.param([100] * 18 + [1000] * 25 + [100] * 35 + [300] * 8, 78, id="an earlier incident"),
        pytest.param([50] * 25 + [50, *[5000] * 4] * 6, 26, id="short pauses"),
        pytest.param([50] * 25 + [*[50] * 6, *[500] * 4] * 4, 31, id="long pauses"),
        pytest.param([50] * 3 + [5000] * 2, 3, id="a young service"),
        pytest.param([60] * 10 + [100] * 80, None, id="a dip at the start"),
        pytest.param([100] * 30 + [40] * 20 + [100] * 15, None, id="a dip in the middle"),
        pytest.param([100] * 60 + [500] * 4, None, id="a burst"),
        pytest.param([100] * 60 + [9000], None, id="one severe minute"),
        pytest.param([2] * 60 + [15] * 20, None, id="a few milliseconds"),
    ],
)
def test_the_start_is_found_without_earlier_checks(levels_ms, start):
    rise = listed(series_of(levels_ms), len(levels_ms) - 1).get(len(levels_ms) - 1)
    assert (rise and rise.since_ms // 60_000) == start


@pytest.mark.parametrize("measure", [Measure.DURATION, Measure.QUEUE_TIME])
def test_a_relapse_after_a_long_incident_is_found_and_ends_as_fast_as_the_first_time(measure):
    rises = listed(series_of([50] * 60 + [20_000] * 130 + [50] * 10 + [20_000] * 5 + [50] * 5, measure), 55)
    assert list(rises) == [*range(61, 190), *range(201, 205)]
    assert {(rise.since_ms, rise.before, rise.after) for rise in rises.values()} == {(3_600_000, 50e6, 20e9)}


def test_intermittent_trouble_is_one_finding_that_stays_from_its_third_episode_until_one_is_overdue():
    rises = listed(series_of([50] * 20 + [*[5000] * 4, *[50] * 6] * 5 + [50] * 10))
    assert list(rises) == [*range(21, 24), *range(31, 34), *range(41, 74)]
    [finding] = rise_findings("shop", [rises[73]])
    assert (finding.since_ms, finding.change, finding.evidence[0].episodes) == (20 * 60_000, "50 ms → 5 s", 5)


def test_a_partial_recovery_does_not_end_a_rise():
    assert list(listed(series_of([50] * 20 + [5000] * 5 + [300] * 10))) == list(range(21, 35))


def test_a_periodic_task_is_listed_from_its_second_slow_run_until_a_usual_one():
    runs_ms = [1000] * 11 + [5000] * 3 + [1000]
    series = series_of([level for run_ms in runs_ms for level in (run_ms, 0, 0)], handler=TASK, per_minute=1)
    assert list(listed(series)) == list(range(36, 42))


def test_a_ramp_is_found_before_it_is_fourfold():
    levels_ms = [100] * 600 + list(np.geomspace(100, 1000, 360))
    assert levels_ms[min(listed(series_of(levels_ms), 600, every=10))] < 400


@pytest.mark.parametrize(("days", "is_listed"), [(1, True), (2, False)])
def test_a_peak_is_usual_once_it_came_on_two_days(days, is_listed):
    levels_ms = [*[100] * 1260, *[300] * 180] * days + [100] * 1260 + [300] * 15
    assert bool(listed(series_of(levels_ms), len(levels_ms) - 1)) is is_listed


def test_a_level_is_the_usual_one_after_a_day():
    rises = listed(series_of([100] * 3000 + [300] * 1800), 3010, every=20)
    assert list(rises) == list(range(3010, 3000 + 1440, 20))


@pytest.mark.parametrize(("level", "is_over"), [(4e8, False), (1e8, True)])
def test_a_rise_that_version_0_10_stored_is_continued(level, is_over):
    stored = {"handler": ROUTE, "measure": "duration", "release": "1", "since_ms": 0}
    known = msgspec.convert(stored | {"before": 1e8, "after": 4e8, "excess": 1.0}, Rise)
    recent = StepTotals.regular(3_600_000, 60_000, np.full(60, 60.0), np.full(60, 60 * level))
    [rise] = RiseTracker(ROUTE, Measure.DURATION, NO_STEPS, recent, lambda *_: None, 7_200_000).rises([known])
    assert (rise.since_ms, rise.is_over) == (0, is_over)


@pytest.mark.parametrize("measure", [Measure.FAILURES, Measure.DURATION, Measure.QUEUE_TIME])
def test_every_finding_of_an_erratic_series_shows_an_increase_in_ordered_episodes(measure):
    rng, rises = np.random.default_rng(1), []
    for _ in range(6):
        calls = rng.poisson(np.repeat(rng.choice([0, 0.2, 3, 100], 9), 100))
        levels = np.repeat(rng.choice([0, 0, 0, 0.001, 0.3, 1], 30), 30)
        totals = rng.binomial(calls, levels) if measure is Measure.FAILURES else calls * levels * 1e11
        rises += listed(SimulatedSeries(TASK, measure, calls, totals, 0)).values()
    assert rises
    for rise in rises:
        times_ms = [rise.baseline_ms[1], rise.since_ms, *np.ravel(rise.episodes)]
        assert times_ms == sorted(times_ms)
        assert rise.after > rise.before
