"""A regular job is reported at its second missed run, and an irregular one never."""

import numpy as np
import pytest

from ingest.insights.process_state.schedules import JobRun, learn_schedule
from tests.support.shortfalls.fleet import DAY, HOUR, WEEK, Fleet, time_ms


@pytest.mark.parametrize(("interval", "runs"), [(1, 15), (5, 7), (HOUR, 7), (DAY, 8), (WEEK, 4)])
def test_the_second_missed_run_is_reported_until_the_next_one(interval: int, runs: int) -> None:
    second, resumed = interval * (runs + 1), interval * (runs + 1) + 50
    fleet = Fleet(resumed + 5)
    fleet.schedule("backup", [*range(0, interval * runs, interval), resumed])
    minutes = [second - interval, second, second + 1 + min(interval // 10, 15), resumed, resumed + 1]

    assert [bool(jobs) for _, _, jobs in fleet.states(minutes)] == [False, False, True, True, False]


def test_the_due_time_follows_the_pauses_of_last_week() -> None:
    starts = [day * DAY + hour * HOUR for day in range(19) if day % 7 < 5 for hour in range(8, 18)]

    for count in range(len(starts) - 55, len(starts)):
        schedule = learn_schedule(JobRun(time_ms(start), 1000) for start in starts[:count])
        assert schedule is not None
        assert schedule.due_ms == time_ms(starts[count])


def test_runs_that_were_due_while_this_server_was_stopped_may_have_been_lost() -> None:
    schedule = learn_schedule(JobRun(time_ms(10 * number), 0) for number in range(10))

    assert schedule is not None
    assert (schedule.overdue_ms(), schedule.overdue_ms(observed_ms=time_ms(145))) == (time_ms(111), time_ms(151))


@pytest.mark.parametrize("mean_minutes", [0.5, 1, 10, DAY])
def test_runs_at_random_times_have_no_schedule(mean_minutes: float) -> None:
    random = np.random.default_rng(0)
    for count in [*range(3, 40)] * 5:
        uploads = (6 * random.exponential(mean_minutes, count).cumsum()).astype(int).tolist()

        assert learn_schedule(JobRun(time_ms(upload / 6), 0) for upload in uploads) is None


@pytest.mark.parametrize("hours", [(8, 12, 18), (6, 8, 14), (1, 9, 11, 17), (0, 2, 10, 13, 19)])
def test_an_uneven_schedule_is_overdue_at_its_second_missed_run(hours: tuple[int, ...]) -> None:
    starts_ms = [time_ms(day * DAY + hour * HOUR) for day in range(16) for hour in hours]

    for count in range(7 * len(hours), len(starts_ms) - 2):
        schedule = learn_schedule(JobRun(start_ms, 0) for start_ms in starts_ms[:count])
        assert schedule is not None
        assert schedule.due_ms == starts_ms[count]
        assert 0 < schedule.overdue_ms() - starts_ms[count + 1] < time_ms(DAY / 2) - time_ms(0)


def test_a_daily_timer_with_a_random_delay_has_a_schedule() -> None:
    for delays in np.random.default_rng(0).uniform(0, HOUR, (50, 14)):
        schedule = learn_schedule(JobRun(time_ms(day * DAY + delay), 0) for day, delay in enumerate(delays))
        assert schedule is not None
        assert time_ms(14.9 * DAY) < schedule.overdue_ms() < time_ms(15.2 * DAY)


@pytest.mark.parametrize(("old", "new"), [(5, HOUR), (HOUR, 6 * HOUR), (6 * HOUR, DAY)])
def test_once_a_rarer_schedule_is_learnt_the_old_gaps_do_not_count(old: int, new: int) -> None:
    starts = [*range(0, 3 * DAY, old), *range(3 * DAY, 3 * DAY + 50 * new, new)]

    schedule = learn_schedule(JobRun(time_ms(start), 0) for start in starts)

    assert schedule is not None
    assert schedule.due_ms == time_ms(starts[-1] + new)
