"""Follows one measure of one handler from check to check: a rise begins, ends and may return. It reads no profiles.

The baseline is the last one to two hours. If those have few calls, it reaches further back, and the rise must be
larger. It leaves out short bursts and the rises of the last day, so that a relapse is found as quickly as the first
incident. The first call of a new process does not count. A queue that is often in use also fills up by chance, so its
waiting time must grow far beyond its usual spread.

The stated mean covers the time since the rise began, or since it last became clearly better or worse. A severe rise
ends after about eight usual calls, a job's after one usual run, and any other after four usual minutes. From its third
episode on, a rise stays listed during its pauses, until a pause is clearly longer than the earlier ones.
"""

import math
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from itertools import pairwise
from typing import Final

import msgspec
import numpy as np
from msgspec.structs import replace

from ingest.insights.calls.arrays import F64
from ingest.insights.findings.causes import Cause
from ingest.insights.findings.change_points import ChangePoint, find_rise, may_have_risen, strongest_suffix, true_runs
from ingest.insights.findings.phases import Phase, split_phases
from ingest.insights.findings.series import Period, StepTotals, UsualAmount, UsualLevel, UsualRate, median
from ingest.insights.findings.severity import Severity, SlowCallCounter, suspect_rise
from ingest.insights.findings.suppression import SuppressionRule, first_rule
from ingest.insights.findings.thresholds import (
    BASELINE_HOURS,
    BASELINE_STEPS,
    BURST_MS,
    CLEAR_SCORE,
    INTERMITTENT,
    INTERMITTENT_EPISODES,
    LASTING,
    MAX_INDEPENDENT_CALLS,
    MAX_RISE_CALLS,
    MAX_RISE_MS,
    MIN_BAD_CALLS,
    MIN_BASELINE_CALLS,
    MIN_JOB_INTERVAL_MS,
    MIN_RISES,
    MIN_RUN_RISE,
    NOTABLE_JOB_FACTOR,
    NOTABLE_RISE_FACTOR,
    QUEUE_SPREADS,
    RECOVERY_SCORE,
    RELAPSE_MS,
    STANDARD_ERRORS,
    SUDDEN,
    UNPRECEDENTED,
    RisePattern,
    RiseSize,
)
from ingest.profiles.calls import LABEL_TASK, Handler
from phlareweb.common.calls.measures import Measure
from phlareweb.common.time_units import MS_PER_DAY, MS_PER_HOUR, MS_PER_MINUTE

#: The minutes only have to suggest a severe rise. Its uploads decide.
_SUSPECT: Final = SUDDEN._replace(min_evidence=CLEAR_SCORE)


class Rise(msgspec.Struct, frozen=True, omit_defaults=True, kw_only=True):
    """A rise of one measure of one handler."""

    handler: Handler
    measure: Measure
    release: str  #: the release that has most of the rise
    since_ms: int
    before: float  #: the usual mean per call
    after: float  #: the mean during the episodes, as far as the last check read them
    excess: float  #: nanoseconds or failures per minute, for ranking
    detected_ms: int = 0
    noise: float = 0.0  #: of the usual level
    baseline_ms: Period = (0, 0)
    interval_ms: int = 0  #: the usual time between two calls
    episodes: tuple[Period, ...] = ()
    confirmed_ms: int = 0  #: the end of the latest high step; an episode lasts until its end is certain
    is_lasting: bool = False  #: the latest episode is more than a burst or two
    is_over: bool = False
    is_severe: bool = False
    is_of_runs: bool = False  #: of a script
    values: tuple[float | None, ...] = ()  #: for a chart: the mean in each minute, or in each step of a rare handler
    charted_ms: int = 0  #: the time that ``values`` cover
    explained_ms: int = 0  #: the end of the profiles in which the cause was looked up
    cause: Cause = Cause()
    severe_ms: int = 0  #: when it turned severe, if it began mildly
    phase: Phase | None = None  #: the latest, if ``after`` does not describe it
    peak: Phase | None = None  #: the highest phase before that
    peak_cause: Cause | None = None

    @property
    def level(self) -> float:
        """The mean of the latest phase."""
        return self.phase.mean if self.phase else self.after

    @property
    def last_ms(self) -> int:
        """The end of the latest high step."""
        return self.episodes[-1][1] if self.episodes else self.since_ms

    @property
    def is_broken(self) -> bool:
        """Whether calls still fail severely. Unlike a longer duration, that never becomes the usual level."""
        is_high = self.level >= suspect_rise(self.measure).above(self.before)
        return self.measure is Measure.FAILURES and self.is_severe and is_high

    @property
    def lifetime_ms(self) -> int:
        """How long the rise is listed unless it is broken, and how long baselines leave it out after its end."""
        return max(MAX_RISE_MS, MAX_RISE_CALLS * self.interval_ms)


@dataclass(frozen=True)
class RiseTracker:
    """One check of one series."""

    handler: Handler
    measure: Measure
    history: StepTotals  #: the hours before ``recent``
    recent: StepTotals  #: the minutes until now, or a script's runs
    read_uploads: Callable[[], StepTotals]  #: returns the last ``RELAPSE_MS`` in steps of one upload
    count_slow_calls: SlowCallCounter
    known: Sequence[Rise]  #: the result of the last check
    now_ms: int
    is_of_runs: bool = False
    suppressed: list[tuple[ChangePoint, SuppressionRule]] = field(default_factory=list, init=False)  #: by ``rises``

    @cached_property
    def rises(self) -> list[Rise]:
        """The rises of the series. All but the last are over."""
        ended = list(self._ended)
        if ongoing := next((rise for rise in self.known if not rise.is_over), None):
            return [*ended, self._update_rise(ongoing)] if ongoing.is_broken or not self._is_expired(ongoing) else ended
        current = (_after(rise, ended) for rise in self._candidates() if not self._is_expired(rise))
        new = next((rise for rise in map(self._update_rise, filter(None, current)) if not rise.is_over), None)
        if new is None:
            return ended
        if ended and new.since_ms - ended[-1].last_ms <= RELAPSE_MS and not self._is_expired(ended[-1]):
            first = ended.pop()
            new = replace(
                new,
                since_ms=first.since_ms,
                detected_ms=first.detected_ms,
                baseline_ms=first.baseline_ms,
                episodes=_merge_periods((*first.episodes, *new.episodes)),
            )
        return [*ended, new]

    @property
    def is_urgent(self) -> bool:
        """Whether a few more uploads could show that a severe rise begins, outlasts a burst or ends."""
        if not self.rises or (rise := self.rises[-1]).is_over:
            return self._sudden is not None and self._sudden[1].may_become_severe(self.now_ms)
        if not rise.is_severe or len(rise.episodes) >= INTERMITTENT_EPISODES:
            return False
        latest = self.recent[self.recent.ends > self.now_ms - MS_PER_MINUTE][-1:]
        may_end = len(latest) > 0 and latest.mean < suspect_rise(self.measure).above(rise.before) < rise.after
        return may_end or (not rise.is_lasting and abs(self.now_ms - rise.episodes[-1][0] - BURST_MS) < MS_PER_MINUTE)

    @cached_property
    def _ended(self) -> list[Rise]:
        return [rise for rise in self.known if rise.is_over and self.now_ms - rise.last_ms <= rise.lifetime_ms]

    @property
    def _model(self) -> type[UsualLevel]:
        return UsualRate if self.measure is Measure.FAILURES else UsualAmount

    def _is_expired(self, rise: Rise) -> bool:
        return self.now_ms - rise.since_ms > rise.lifetime_ms

    def _is_job(self, interval_ms: int) -> bool:
        """Whether the series has the durations of a script, or of a task so rare that each run is an observation."""
        is_rare_task = self.handler.label == LABEL_TASK and interval_ms > MIN_JOB_INTERVAL_MS
        return self.measure is Measure.DURATION and (self.is_of_runs or is_rare_task)

    @cached_property
    def _steps(self) -> StepTotals:
        return self._extend_with_history(self.history, self.recent)

    @cached_property
    def _uploads(self) -> StepTotals:
        return self.recent if self.is_of_runs else self.read_uploads()

    def _extend_with_history(self, history: StepTotals, recent: StepTotals) -> StepTotals:
        """Return the recent steps, after as many hours as a baseline needs. A small failure rate needs many calls."""
        missing = BASELINE_STEPS - (0 if self.measure is Measure.FAILURES else len(recent))
        if recent.calls.sum() < BASELINE_STEPS * MAX_INDEPENDENT_CALLS / 2:  # half of these can be fast by chance
            missing = max(missing, BASELINE_HOURS)
        return history[-missing:] + recent if missing > 0 else recent

    # ---------------------------------------------------------------------------------------------------------- start

    def _without_ended(self, steps: StepTotals) -> StepTotals:
        episodes = [episode for rise in self._ended for episode in rise.episodes]
        return steps[~steps.overlaps(episodes)] if episodes else steps

    @cached_property
    def _searched(self) -> StepTotals:
        return self._extend_with_history(self._without_ended(self.history), self._without_ended(self.recent))

    @cached_property
    def _sudden(self) -> tuple[ChangePoint, Severity] | None:
        """The rise that may be severe, if there is one."""
        if (point := self._change_point(self._searched, suspect_rise(self.measure), _SUSPECT)) is None:
            return None
        # A few seconds of trouble do not make their minute high.
        start_ms = point.since[point.episodes[-1]].period[0] - MS_PER_MINUTE
        severity = self._severity(point.usual, max([start_ms, *(rise.last_ms for rise in self._ended)]))
        return (point, severity) if severity else None

    def _severity(self, usual: UsualLevel, start_ms: int) -> Severity | None:
        return Severity.of(self.measure, usual, self._uploads[self._uploads.ends > start_ms], self.count_slow_calls)

    def _candidates(self) -> Iterator[Rise]:
        """Yield the rises that the series shows without its earlier ones, the most urgent pattern first."""
        steps, size = self._searched, MIN_RISES[self.measure]
        if severe := self._severe_rise():
            yield severe
        if may_have_risen(steps, size):
            tests = [(size, LASTING), (size.doubled(), INTERMITTENT)]
            if self._is_job(steps.interval_ms):
                tests.insert(0, (MIN_RUN_RISE, UNPRECEDENTED))
            yield from filter(None, (self._mild_rise(steps, *test) for test in tests))
        if ramp := self._ramp(self._without_ended(self.history), self._without_ended(self.recent), size):
            yield ramp

    def _severe_rise(self) -> Rise | None:
        if self._sudden is None:
            return None
        point, severity = self._sudden
        if not severity.is_severe:
            return None
        # A queue may be meant to fill with a daily batch. No other severe trouble is excused by being regular.
        if self.measure is Measure.QUEUE_TIME and self._is_daily(point):
            self.suppressed.append((point, SuppressionRule.RECURRING))
            return None
        *earlier, (start_ms, end_ms) = (point.since[run].period for run in point.episodes)
        if self.now_ms - start_ms < 2 * BURST_MS:  # an older rise began mildly, or before the uploads that were read
            start_ms = severity.uploads.period[0]
        return replace(self._rise(point, (*earlier, (start_ms, end_ms))), is_severe=True)

    def _ramp(self, history: StepTotals, recent: StepTotals, size: RiseSize) -> Rise | None:
        """Return a rise that grew slowly over hours, or None.

        The test by minutes misses such a rise, because its baseline grows too. This test uses steps of about an hour.
        """
        if not len(history) or recent.calls.sum() < 2 * MAX_INDEPENDENT_CALLS:
            return None
        if self.now_ms - recent.period[0] < RELAPSE_MS:  # after a pause, all recent calls may be one burst
            return None
        # The medians must have risen too, because a burst can multiply the mean of an hour.
        usual, half = median(history.means), len(recent) // 2
        if median(recent.means) < size.above(usual) or median(recent.means[half:]) < MIN_RUN_RISE.factor * usual:
            return None
        rise = self._mild_rise(history + recent[:half].summed() + recent[half:].summed(), size, SUDDEN)
        return rise and replace(rise, noise=max(rise.noise, self._model.fit(recent).noise))

    def _change_point(self, steps: StepTotals, size: RiseSize, pattern: RisePattern) -> ChangePoint | None:
        if self.measure is Measure.QUEUE_TIME and may_have_risen(steps, size):
            size = size._replace(added=max(size.added, self._ordinary_wait_ns(steps)))
        point = find_rise(steps, self._model, size, pattern)
        if point is None or pattern is UNPRECEDENTED:
            return point
        # The search prefers a baseline that is low by chance, as one of few calls can be.
        highest_usual = point.usual.upper_bound(point.baseline, STANDARD_ERRORS).mean
        return point if point.since[point.scores > 0].mean >= MIN_RISES[self.measure].above(highest_usual) else None

    def _mild_rise(self, steps: StepTotals, size: RiseSize, pattern: RisePattern) -> Rise | None:
        point = self._change_point(steps, size, pattern)
        if point is None:
            return None
        if rule := first_rule(self._mild_rise_rules(point, pattern)):
            self.suppressed.append((point, rule))
            return None
        runs = true_runs(point.scores > 0) if pattern.has_pauses else point.episodes
        return self._rise(point, tuple(point.since[run].period for run in runs))

    def _mild_rise_rules(self, point: ChangePoint, pattern: RisePattern) -> Iterator[SuppressionRule]:
        if self._is_daily(point):
            yield SuppressionRule.RECURRING
        if pattern.ignores_burst and self._is_warm_up(point):
            yield SuppressionRule.WARM_UP

    def _rise(self, point: ChangePoint, episodes: tuple[Period, ...]) -> Rise:
        baseline, usual, since, _, scores = point
        since_ms = episodes[0][0]
        is_late = baseline.ends > baseline.ends[-1] - RELAPSE_MS
        is_late[-MIN_BASELINE_CALLS:] = True
        start_ms, end_ms = self._longest_part(baseline[is_late])
        return Rise(
            handler=self.handler,
            measure=self.measure,
            release="",
            since_ms=since_ms,
            before=usual.mean,
            after=since[scores > 0].mean,
            excess=0.0,
            detected_ms=self.now_ms,
            noise=usual.noise,
            baseline_ms=(start_ms, min(end_ms, since_ms)),
            interval_ms=baseline.interval_ms,
            episodes=episodes,
            is_of_runs=self.is_of_runs,
        )

    def _ordinary_wait_ns(self, steps: StepTotals) -> float:
        """Return how far a queue's wait grows by chance. One wait causes the next, which the model does not know."""
        hours = np.sort(self.history.means)
        means = hours if len(hours) > 10 else np.sort(steps.lowest_quarter.means)
        low, high = means[len(means) // 10], means[-1 - len(means) // 10]
        if len(hours) > 2:  # a few hours have no deciles, but their median shows whether the last minutes were a lull
            high = max(high, hours[(len(hours) - 1) // 2])
        return float((MIN_RISES[self.measure].factor - 1) * high + QUEUE_SPREADS * (high - low))

    def _is_warm_up(self, point: ChangePoint) -> bool:
        """Return whether only the first calls of new processes are slow. With little traffic, they span minutes."""
        since = point.since
        if self.measure is not Measure.DURATION or self.is_of_runs or since.calls.sum() > 2 * MAX_INDEPENDENT_CALLS:
            return False
        slow_calls = self.count_slow_calls(since.period, (point.usual.mean + since.mean) / 2)
        return slow_calls is not None and slow_calls < 2 * MIN_BAD_CALLS

    def _longest_part(self, baseline: StepTotals) -> Period:
        """Return the longest period of a baseline that no earlier incident interrupts."""
        steps = self.history + self.recent
        parts = true_runs(np.isin(steps.starts, baseline.starts))
        return steps[max(parts, key=lambda part: part.stop - part.start)].period

    def _is_daily(self, point: ChangePoint) -> bool:
        """Return whether the level was about as high at this time on both of the two days before."""
        start_ms, level = point.since.period[0], point.since[-2:].mean
        earlier = self.history[self.history.ends <= start_ms]
        days = ((start_ms - ago_ms, self.now_ms + MS_PER_HOUR - ago_ms) for ago_ms in (MS_PER_DAY, 2 * MS_PER_DAY))
        peaks = (earlier.means[earlier.overlaps([day])].max(initial=0) for day in days)
        return bool(min(peaks) >= (point.usual.mean + max(level, point.since.mean)) / 2)

    # ------------------------------------------------------------------------------------------------------------ end

    def _update_rise(self, rise: Rise) -> Rise:
        """Return a rise with its latest steps, and with its end if it is over."""
        steps = self._steps
        *earlier, (start_ms, _) = rise.episodes or [(rise.since_ms, 0)]
        latest = steps[steps.ends > start_ms]
        if not len(latest):
            return replace(rise, is_over=self._is_abandoned(rise))
        usual = self._model(rise.before, rise.noise or self._model.fit(steps).noise)
        level = max(rise.after, MIN_RISES[self.measure].above(rise.before))
        end = self._recovery(rise, latest, usual, level)
        is_over = end < len(latest)
        if len(rise.episodes) >= INTERMITTENT_EPISODES:
            runs = true_runs((usual.scores(latest, level) >= CLEAR_SCORE) & (latest.ends >= rise.last_ms))
            episodes = _merge_periods((*rise.episodes, *(latest[run].period for run in runs)))
            pause_ms = max((later[0] - episode[1] for episode, later in pairwise(episodes)), default=0)
            is_over &= self.now_ms - episodes[-1][1] > min(RELAPSE_MS, pause_ms + BURST_MS)
        else:
            episodes = (*earlier, (start_ms, int(latest.ends[max(end, 1) - 1])))
        rise = replace(rise, episodes=tuple((start, min(stop, self.now_ms)) for start, stop in episodes))
        scores = usual.scores(latest, level)
        confirmed_ms = min(int(latest.ends[scores > 0].max(initial=0)), self.now_ms)
        rise = replace(rise, confirmed_ms=confirmed_ms, is_lasting=rise.is_lasting or self._is_lasting(rise, scores))
        if is_over or self._is_abandoned(rise):
            return replace(rise, is_over=True)
        if rise.is_severe and self.now_ms - rise.since_ms < RELAPSE_MS:  # its first minute also has usual calls
            steps = self._uploads
        high = steps[steps.overlaps(episodes) & (steps.starts >= rise.since_ms)]
        if not len(high):
            return rise
        if 2 * high.mean < rise.before + MIN_RISES[self.measure].above(rise.before):  # it has faded away
            return replace(rise, is_over=True)
        if confirmed_ms > high.starts[0]:  # later steps may be the recovery
            high = high[high.starts < confirmed_ms]
        excess = (high.mean - rise.before) * float(high.calls.sum() * MS_PER_MINUTE / (high.ends[-1] - high.starts[0]))
        followed = self._with_phases(self._escalate(replace(rise, after=high.mean, excess=excess), usual))
        if followed.is_severe and not rise.is_severe:
            return replace(
                followed,
                severe_ms=followed.phase.start_ms if followed.phase and followed.peak else self.now_ms - MS_PER_MINUTE,
            )
        return followed

    def _with_phases(self, rise: Rise) -> Rise:
        """Return the rise with its latest phase, which begins when the trouble has become clearly better or worse.

        A new phase changes the figures and the cause, but not when the rise begins or ends.
        """
        steps = self._steps
        if rise.is_severe and len(uploads := self._uploads):
            steps = steps[steps.ends <= uploads.starts[0]] + uploads
        steps = steps[
            steps.overlaps(rise.episodes) & (steps.starts >= (rise.phase.start_ms if rise.phase else rise.since_ms))
        ]
        least = MIN_RISES[self.measure].above(rise.before)
        if not len(high := np.flatnonzero(steps.means >= least)):
            return rise
        # Usual steps are the time before the start, a pause or the recovery.
        phases = [phase for phase in split_phases(steps[: high[-1] + 1]) if phase.mean >= least]
        if len(phases) < (1 if rise.peak else 2):
            # The last minute of a severe rise also has usual calls, which its uploads can leave out.
            bad = np.flatnonzero(2 * steps.means >= rise.before + rise.after)
            if rise.is_severe and not rise.peak and len(bad):
                return replace(rise, phase=Phase(steps[: bad[-1] + 1].mean, rise.since_ms, int(steps.ends[bad[-1]])))
            return rise
        *earlier, latest = phases
        if earlier and (rise.peak is None or max(earlier) > rise.peak):
            rise = replace(rise, peak=max(earlier), peak_cause=rise.cause if rise.cause != Cause() else None)
        confirmed_ms = min(latest.end_ms, self.now_ms)
        return replace(rise, phase=latest, confirmed_ms=confirmed_ms, explained_ms=0 if earlier else rise.explained_ms)

    def _escalate(self, rise: Rise, usual: UsualLevel) -> Rise:
        """Mark a rise that has become severe, or has been severe for longer than a burst."""
        start_ms = rise.episodes[-1][0]
        if rise.is_severe and (rise.is_lasting or self.now_ms - start_ms < BURST_MS):
            return rise
        is_suspect = self._steps[-2:].mean >= suspect_rise(self.measure).above(rise.before)
        if not (is_suspect and (severity := self._severity(usual, start_ms)) and severity.is_severe):
            return rise
        if not rise.is_severe:  # this may have another cause
            rise = replace(rise, is_severe=True, explained_ms=0)
        return replace(rise, is_lasting=rise.is_lasting or severity.is_lasting)

    def _is_lasting(self, rise: Rise, scores: F64) -> bool:
        """Count the high steps, because an episode's length includes the normal minutes between two bursts."""
        if self._is_job(rise.interval_ms) and len(scores) > 1 and rise.after >= NOTABLE_JOB_FACTOR * rise.before:
            return True
        burst_steps = BURST_MS // MS_PER_MINUTE
        return rise.after >= NOTABLE_RISE_FACTOR * rise.before and bool(
            (scores[-3 * burst_steps :] >= CLEAR_SCORE / 2).sum() >= 2 * burst_steps
            or (scores[-12 * burst_steps :] > 0).sum() >= 8 * burst_steps  # too few calls for clear steps
        )

    def _is_abandoned(self, rise: Rise) -> bool:
        """Return whether the calls have stopped, so that no recovery will be seen."""
        return self.now_ms - rise.last_ms > max(MS_PER_HOUR, MAX_RISE_CALLS * rise.interval_ms)

    def _recovery(self, rise: Rise, steps: StepTotals, usual: UsualLevel, level: float) -> int:
        """Return the step from which the series is back at its usual level, or its length."""
        scores = -usual.scores(steps, level)
        # A step that is lower than the incident but still clearly high is no sign of recovery.
        is_high = usual.scores(steps, min(level, MIN_RISES[self.measure].doubled().above(usual.mean))) >= CLEAR_SCORE
        scores[is_high] = np.minimum(scores[is_high], -CLEAR_SCORE)
        if self._is_job(rise.interval_ms):
            limit, needed = np.full(len(steps), CLEAR_SCORE), CLEAR_SCORE
        elif rise.is_severe:  # every other call may be normal during the incident too
            limit, needed = steps.calls * math.log(2), RECOVERY_SCORE
        else:
            limit, needed = np.full(len(steps), CLEAR_SCORE), LASTING.min_evidence
        end, evidence = strongest_suffix(np.minimum(scores, limit))
        return end if evidence >= needed else len(steps)


def _after(rise: Rise, ended: Sequence[Rise]) -> Rise | None:
    """Return the part of a rise that follows the ended ones, if any. The test saw the series without their steps."""
    limit_ms = ended[-1].last_ms if ended else 0
    episodes = tuple((max(start_ms, limit_ms), end_ms) for start_ms, end_ms in rise.episodes if end_ms > limit_ms)
    return replace(rise, since_ms=episodes[0][0], episodes=episodes) if episodes else None


def _merge_periods(periods: Sequence[Period]) -> tuple[Period, ...]:
    """Merge the periods that touch. They must be ordered by their ends."""
    joined = list(periods[:1])
    for start_ms, end_ms in periods[1:]:
        if start_ms <= joined[-1][1]:
            joined[-1] = joined[-1][0], end_ms
        else:
            joined.append((start_ms, end_ms))
    return tuple(joined)
