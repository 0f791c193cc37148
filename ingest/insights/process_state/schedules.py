"""Learns the schedule of a script or a periodic task from its runs."""

import math
from bisect import bisect_left
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import pairwise
from statistics import median_low
from typing import Final, NamedTuple

from ingest.insights.process_state.reader import ProcessStateReader
from ingest.profiles.calls import LABEL_TASK
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.querier.types import QueryRejectedError, Selection
from phlareweb.common.profiles.call_types import CALL_DURATION, CALLS
from phlareweb.common.time_units import MS_PER_DAY, MS_PER_HOUR, MS_PER_MINUTE, MS_PER_SECOND, NS_PER_MS

#: Enough for four runs of a weekly job, and the two that it then misses.
HISTORY_MS: Final = 36 * MS_PER_DAY
#: A run is on time within a tenth of the interval, but within these bounds. A task has the timestamp of its upload.
_MIN_TOLERANCE_MS: Final = 20 * MS_PER_SECOND
_MAX_TOLERANCE_MS: Final = 15 * MS_PER_MINUTE
#: Daily timers are often started with a random delay of up to this, as by systemd and anacron.
_RANDOM_DELAY_MS: Final = MS_PER_HOUR
#: Only the latest runs count, so that a changed schedule is learnt.
_JUDGED_GAPS: Final = 20
_MIN_PUNCTUAL: Final = 0.7
#: The probability with which runs at random times may look as regular.
_MAX_CHANCE: Final = 2e-4
_WEEK_MS: Final = 7 * MS_PER_DAY


class JobRun(NamedTuple):
    """The runs of a job that started together, for example on several hosts."""

    start_ms: int
    duration_ms: int
    calls: int = 1


@dataclass(frozen=True, slots=True)
class JobSchedule:
    """When a regular job runs. Its pauses, such as nights and weekends, are those of earlier days."""

    starts_ms: Sequence[int]  #: ascending
    interval_ms: int  #: the usual one
    duration_ms: int  #: the longest of the latest runs
    tolerance_ms: int  #: how early or late a punctual run may be

    @property
    def due_ms(self) -> int:
        """When the next run should start. It is in the past if that run is missing or has not ended."""
        return self.starts_ms[-1] + self.gap_after(self.starts_ms[-1])

    def overdue_ms(self, observed_ms: int = 0) -> int:
        """Return when the second missed run should have ended. A deploy or a holiday often costs one.

        Reports of runs before ``observed_ms`` may have been lost, so a later run must be missing too.
        """
        due_ms = self._latest_after(self._latest_after(self.starts_ms[-1]))
        while due_ms < observed_ms:
            due_ms = self._latest_after(due_ms)
        return due_ms + self.duration_ms + self.tolerance_ms

    def gap_after(self, start_ms: int) -> int:
        """Return the time to the next run: as in the last weeks, or else as on the last days, or else the usual one."""
        if short_ms := self._short_gap_after(start_ms):
            return short_ms
        for days in ((7, 14), (1, 2, 3)):
            if gaps := [gap for day in days if (gap := self._gap_at(start_ms - day * MS_PER_DAY))]:
                # An hour more or less in a daily job's gap was a change of the clocks.
                is_shifted = self.interval_ms >= MS_PER_DAY // 2 and min(gaps) < self.interval_ms + 2 * MS_PER_HOUR
                return self.interval_ms if is_shifted else max(min(gaps), self.interval_ms)
        return self.interval_ms

    def _short_gap_after(self, start_ms: int) -> int:
        """Return a gap that is shorter than the usual one, as from 8 to 12 in ``0 8,12,18 * * *``, or else 0.

        It must have followed this time on the last two days with a run. A run by hand shortens only one gap, and the
        gaps of an earlier schedule are not among the latest runs.
        """
        oldest_ms = self.starts_ms[-3 * _JUDGED_GAPS :][0]
        earlier_ms = range(start_ms - MS_PER_DAY, max(oldest_ms - self.tolerance_ms, start_ms - _WEEK_MS), -MS_PER_DAY)
        gaps = list(filter(None, map(self._gap_at, earlier_ms)))[:2]
        is_repeated = len(gaps) == 2 and abs(gaps[0] - gaps[1]) <= self.tolerance_ms
        return max(gaps) if is_repeated and max(gaps) < self.interval_ms - self.tolerance_ms else 0

    def _gap_at(self, start_ms: int) -> int:
        at = bisect_left(self.starts_ms, start_ms - self.tolerance_ms)
        is_run = at + 1 < len(self.starts_ms) and self.starts_ms[at] <= start_ms + self.tolerance_ms
        return self.starts_ms[at + 1] - self.starts_ms[at] if is_run else 0

    def _latest_after(self, start_ms: int) -> int:
        """Return the latest time at which the next run is plausible. The job's time zone is unknown."""
        if short_ms := self._short_gap_after(start_ms):
            return start_ms + short_ms
        gap_ms = max(self.gap_after(start_ms + shift_ms) for shift_ms in (-MS_PER_HOUR, 0, MS_PER_HOUR))
        is_pause = gap_ms > max(2 * self.interval_ms, 3 * MS_PER_HOUR)
        # The clocks may have changed before a pause, and may change during it.
        due_ms = start_ms + gap_ms + (2 * MS_PER_HOUR if is_pause and self.interval_ms < MS_PER_DAY // 2 else 0)
        if gap_ms > 3 * MS_PER_HOUR and not any(map(_is_weekend, self.starts_ms)):
            while _is_weekend(due_ms):
                due_ms += MS_PER_DAY
        return due_ms


def _is_weekend(time_ms: int) -> bool:
    return time_ms % _WEEK_MS // MS_PER_DAY in (2, 3)  # 1970 began on a Thursday


def learn_schedule(runs: Iterable[JobRun]) -> JobSchedule | None:
    """Return a job's schedule, or None if its runs are too few or too irregular."""
    merged: list[JobRun] = []
    for run in sorted(runs):
        if merged and run.start_ms - (last := merged[-1]).start_ms <= _MIN_TOLERANCE_MS:
            merged[-1] = JobRun(last.start_ms, max(last.duration_ms, run.duration_ms), last.calls + run.calls)
        else:
            merged.append(run)
    latest = merged[-_JUDGED_GAPS - 1 :]
    gaps = [later.start_ms - run.start_ms for run, later in pairwise(latest)]
    if len(gaps) < 3 or (interval_ms := median_low(gaps)) <= 2 * _MIN_TOLERANCE_MS:
        return None
    tolerances_ms = [min(max(_MIN_TOLERANCE_MS, interval_ms // 10), _MAX_TOLERANCE_MS)]
    if interval_ms >= MS_PER_DAY - _RANDOM_DELAY_MS:  # a wider tolerance needs more runs to rule out chance
        tolerances_ms.append(_RANDOM_DELAY_MS)
    starts_ms, duration_ms = [run.start_ms for run in merged], max(run.duration_ms for run in latest)
    schedules = (JobSchedule(starts_ms, interval_ms, duration_ms, tolerance_ms) for tolerance_ms in tolerances_ms)
    return next((schedule for schedule in schedules if _is_followed(schedule, merged)), None)


def _is_followed(schedule: JobSchedule, runs: Sequence[JobRun]) -> bool:
    """Return whether more runs were punctual than runs at random times would be."""
    interval_ms, judged = schedule.interval_ms, runs[-_JUDGED_GAPS - 1 : -1]
    # Uploads are regular too, but the number of ordinary tasks in them is not.
    [(calls, _)] = Counter(run.calls for run in judged).most_common(1)
    is_punctual = [
        (run.calls == calls or interval_ms > 5 * MS_PER_MINUTE)
        and any(
            abs(later.start_ms - run.start_ms - gap_ms) <= schedule.tolerance_ms
            for gap_ms in (interval_ms, schedule.gap_after(run.start_ms))
        )
        for run, later in pairwise(runs[-3 * _JUDGED_GAPS :])
    ]
    # Among many runs at random times, a few in a row look regular. After a change, a schedule is soon the majority.
    if 3 * sum(is_punctual) < 2 * len(is_punctual):
        return False
    punctual = sum(is_punctual[-len(judged) :])
    chance = math.comb(len(judged), punctual) ** 2 * (1.3 * schedule.tolerance_ms / interval_ms) ** (punctual - 1)
    return punctual >= _MIN_PUNCTUAL * len(judged) and chance <= _MAX_CHANCE


def read_weeks[T](reader: ProcessStateReader, sel: Selection, read: Callable[[Selection], T]) -> T:
    """Read as much of ``HISTORY_MS`` before a selection's end as the tenant's limits allow, from a whole hour."""
    hour_ms = sel.end_ms - sel.end_ms % MS_PER_HOUR
    lengths_ms = HISTORY_MS, 29 * MS_PER_DAY, 13 * MS_PER_DAY, 6 * MS_PER_DAY, 23 * MS_PER_HOUR, MS_PER_HOUR
    ranges = [replace(sel, start_ms=hour_ms - length_ms) for length_ms in lengths_ms]
    for weeks in filter(reader.querier.reads_all_of, ranges[:-1]):
        with suppress(QueryRejectedError):  # too many blocks
            return read(weeks)
    return read(ranges[-1])


def read_job_runs(reader: ProcessStateReader, sel: Selection) -> dict[tuple[str, str], list[JobRun]]:
    """Return the runs of scripts or tasks by their service and name, in the weeks up to the selection's end."""
    runs = defaultdict(list)
    names = LABEL_SERVICE_NAME, LABEL_TASK
    calls, durations = read_weeks(
        reader, sel, lambda weeks: reader.rows(weeks, (CALLS, CALL_DURATION), names, MS_PER_SECOND, by_leaf=False)
    )
    totals_ns = {(row.labels, row.time_ms): row.total for row in durations}
    for row in calls:
        duration_ms = totals_ns.get((row.labels, row.time_ms), 0) // max(1, row.total) // NS_PER_MS
        service, name = (label_value(row.labels, label) for label in names)
        runs[service, name].append(JobRun(row.time_ms - duration_ms, duration_ms, row.total))
    return runs
