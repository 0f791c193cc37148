"""A regular job is reported at its second missed run, and an irregular one never."""

from __future__ import annotations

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
