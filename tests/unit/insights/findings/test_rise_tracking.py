"""When a rise begins and ends. Error rates under noise are measured by ``make bench ARGS=rises``."""

import msgspec
import numpy as np
import pytest

from ingest.insights.findings.rise_findings import rise_findings
from ingest.insights.findings.rise_tracking import Rise, RiseTracker
from ingest.insights.findings.series import NO_STEPS, StepTotals
from phlareweb.common.calls.measures import Measure
from tests.support.findings.simulated_calls import HOUR, MINUTE, ROUTE, TASK, SimulatedRoute, SimulatedSeries


def series_of(levels_ms, measure=Measure.DURATION, handler=ROUTE, per_minute=60):
    """Each level is one minute, whose calls are in its first upload. 0 stands for no calls."""
    calls = np.zeros((len(levels_ms), MINUTE))
    calls[:, 0] = per_minute * (np.array(levels_ms) > 0)
    return SimulatedSeries(handler, measure, calls.ravel(), calls.ravel() * np.repeat(levels_ms, MINUTE) * 1e6, 5)


def listed(series, first_minute=0, every=1):
    """Return the rise of each minute whose regular check lists one."""
    checks = series.watch(series.checks(first_minute * MINUTE, len(series.calls))[::every])
    return {now // MINUTE: rise for now, rise in checks if rise and now % MINUTE == series.phase}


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
        pytest.param([100] * 600 + [0] * 300 + [500] * 3, None, id="a burst after a night"),
        pytest.param([100] * 60 + [9000], None, id="one severe minute"),
        pytest.param([2] * 60 + [15] * 20, None, id="a few milliseconds"),
    ],
)
def test_the_start_is_found_without_earlier_checks(levels_ms, start):
    rise = listed(series_of(levels_ms), len(levels_ms) - 1).get(len(levels_ms) - 1)
    assert (rise and rise.since_ms // 60_000) == start


@pytest.mark.parametrize(("measure", "delay"), [(Measure.DURATION, 1), (Measure.QUEUE_TIME, 2)])
def test_a_relapse_after_a_long_incident_is_found_and_ends_as_fast_as_the_first_time(measure, delay):
    rises = listed(series_of([50] * 60 + [20_000] * 130 + [50] * 10 + [20_000] * 5 + [50] * 5, measure), 55)
    assert list(rises) == [*range(60 + delay, 190), *range(200 + delay, 205)]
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


@pytest.mark.parametrize(("failed", "minutes"), [(1.0, 3000), (0.15, 1440)])
def test_severe_failures_never_become_usual(failed, minutes):
    shares = np.array([1e-9] * 3000 + [failed] * 3000 + [1e-9] * 200)
    rises = listed(series_of(shares / 1e6, Measure.FAILURES), 3010, every=60)
    assert list(rises) == list(range(3010, 3000 + minutes, 60))


@pytest.mark.parametrize(("level", "is_over"), [(4e8, False), (1e8, True)])
def test_a_rise_that_version_0_10_stored_is_continued(level, is_over):
    stored = {"handler": ROUTE, "measure": "duration", "release": "1", "since_ms": 0}
    known = msgspec.convert(stored | {"before": 1e8, "after": 4e8, "excess": 1.0}, Rise)
    recent = StepTotals.regular(3_600_000, 60_000, np.full(60, 60.0), np.full(60, 60 * level))
    [rise] = RiseTracker(
        ROUTE, Measure.DURATION, NO_STEPS, recent, lambda: recent, lambda *_: None, [known], 7_200_000
    ).rises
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


@pytest.mark.parametrize("per_minute", [0.5, 2, 10, 600])
@pytest.mark.parametrize("history", [20 * MINUTE, 5 * HOUR])
def test_a_finding_shows_the_true_levels_within_their_sampling_error(per_minute, history):
    for seed in range(10):
        start, end = history + seed, history + HOUR
        route = SimulatedRoute.ordinary(np.random.default_rng(seed), end, per_minute, start)
        route.slowdown[start:] = 200
        series = route.series(Measure.DURATION)
        now, rise = next((now, rise) for now, rise in series.watch(series.checks(start, end)) if rise)

        for shown, period in ((rise.before, slice(max(0, start - HOUR), start)), (rise.after, slice(start, now))):
            error = np.hypot(route.variation / np.sqrt(route.calls[period].sum()), 0.04)  # with the drift
            assert abs(np.log(shown / (route.usual_ns * route.slowdown)[period].mean())) < 3 * error


def test_the_baseline_includes_the_slow_calls_that_are_usual():
    levels_ms = [*[20] * 4, 820, *[20] * 5] * 10 + [9000] * 4
    [rise] = listed(series_of(levels_ms, per_minute=2), 103).values()
    assert (rise.before, rise.after) == (pytest.approx(100e6, rel=0.1), 9e9)


def test_the_minutes_of_a_recovery_do_not_lower_the_figure():
    rises = listed(series_of([100] * 40 + [300] * 10 + [100] * 6), 45)
    assert max(rises) > 50
    assert {rise.after for rise in rises.values()} == {300e6}


@pytest.mark.parametrize(
    ("percents", "calls", "is_listed", "is_lasting"),
    [
        pytest.param([90] * 2, 10, True, False, id="a severe burst"),
        pytest.param([40] * 2, 5, False, False, id="a short borderline burst"),
        pytest.param([40] * 3, 5, True, False, id="a long borderline burst"),
        pytest.param([40] * 3, 100, False, False, id="enough calls to know better"),
        pytest.param([90] * 3 + [0] + [90] * 3, 10, True, False, id="two bursts"),
        pytest.param([50] * 5, 10, True, True, id="an outage"),
    ],
)
def test_failures_are_listed_and_announced_by_their_severity(percents, calls, is_listed, is_lasting):
    failures = np.repeat([0] * 30 + percents + [0] * 2, MINUTE) * calls // 100
    series = SimulatedSeries(ROUTE, Measure.FAILURES, np.full(len(failures), calls), failures, 3)
    rises = listed(series, 30).values()
    assert (bool(rises), any(rise.is_lasting for rise in rises)) == (is_listed, is_lasting)
