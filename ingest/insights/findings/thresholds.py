"""The thresholds of findings, each with its unit and reason. ``docs/reference/findings.md`` has the main ones."""

import math
from typing import Final, NamedTuple

from phlareweb.common.calls.measures import Measure
from phlareweb.common.time_units import MS_PER_HOUR, MS_PER_MINUTE


class RiseSize(NamedTuple):
    """How much a mean must grow: by a factor, and by an amount in the unit of its measure."""

    factor: float
    added: float

    def above(self, usual: float) -> float:
        """Return the lowest mean that is such a rise."""
        return max(self.factor * usual, usual + self.added)

    def doubled(self) -> RiseSize:
        """Return a rise of twice the size."""
        return RiseSize(2 * self.factor, 2 * self.added)


class RisePattern(NamedTuple):
    """The evidence that one shape of rise needs. Scores and their sums are natural logarithms of likelihood ratios."""

    min_evidence: float  #: the sum of the scores since the start
    max_score: float  #: the most that one step counts for a rise
    min_score: float  #: the most that one step counts against it
    ignores_burst: bool = False  #: the highest ``BURST_MS`` do not count
    above_peak: float = 0.0  #: the last two steps must exceed the baseline's highest by this factor

    @property
    def has_pauses(self) -> bool:
        """Whether most steps since the start may be usual ones."""
        return -self.min_score < self.max_score


#: Number of earlier weeks in the load baseline, and how many of them must have data for an hour of the week.
WEEKS: Final = 4
MIN_WEEKS: Final = 3
#: The smallest rise of the load, as a fraction and in cores. One step shows it at about four standard deviations.
MORE_THAN_USUAL: Final = 0.2
MIN_CORES: Final = 0.05
MIN_LOAD_RISE: Final = RiseSize(factor=1 + MORE_THAN_USUAL, added=MIN_CORES)
OUTLYING: Final = RisePattern(min_evidence=8.0, max_score=math.inf, min_score=-math.inf)

#: The longest and the shortest period in which memory growth is looked for.
GROWTH_HOURS: Final = 27
GROWTH_MINUTES: Final = 40
#: Minimum memory growth as a multiple of its standard error.
TIMES_ERROR: Final = 6.0
#: Minimum memory growth over at least ``SLOW_GROWTH_HOURS``, as a fraction and in bytes.
SLOW_GROWTH_HOURS: Final = 10
MIN_GROWTH: Final = 0.08
MIN_GROWN_BYTES: Final = 8 << 20
#: Minimum memory growth over a shorter period, and over a shorter period that began soon after the process started.
MIN_FAST_GROWTH: Final = 0.15
MIN_FAST_GROWTH_BYTES: Final = 64 << 20
WARM_UP_BYTES: Final = 256 << 20
#: The fraction of a series that may be a warm-up, in which caches fill.
MEMORY_WARM_UP_FRACTION: Final = 0.2
#: The fraction of a window that a rise takes up. The maximum does not apply to the window of the whole series.
MIN_RISE_FRACTION: Final = 0.3
MAX_RISE_FRACTION: Final = 0.8
#: In a series too short for a daily cycle, regression cannot separate a rise from the load above this correlation.
MAX_LOAD_CORRELATION: Final = 0.5
#: Without CPU profiles, such a series must double or grow by this fraction per hour, faster than a daily cycle does.
MIN_HOURLY_GROWTH: Final = 0.25

#: A ramp has ended if its plateau takes this fraction of the time since the ramp began.
PLATEAU_FRACTION: Final = 0.2
#: A bounded shape has more parameters than a leak, so it must lower the squared error by this many noise variances.
BOUNDED_SHAPE_PENALTY: Final = 6.0
#: An additional margin for slow drift, which healthy processes have too, and the noise floor, as fractions of the mean.
DRIFT_FRACTION: Final = 0.004
MIN_NOISE_FRACTION: Final = 1e-3
#: The number of jumps that count as single events. More of them may be a leak that grows in steps.
MAX_JUMPS: Final = 2
#: A jump is at least this many times the median second difference of the levels.
JUMP_JITTER_FACTOR: Final = 4.0

#: The longest gap after which a process still counts as running, or as the successor of another process. The gap may be
#: two profile intervals if that is longer.
MAX_PROCESS_GAP_MS: Final = 25 * MS_PER_MINUTE
#: The shortest run that can be part of a restart loop.
MIN_LOOP_RUN_MS: Final = 10 * MS_PER_MINUTE
#: A drop counts as a restart if the relative growth before it, times its duration, reaches this value: 100 % in three
#: hours, or 300 % in one. A garbage collector does not wait that long.
BUILD_UP_MS: Final = 3 * MS_PER_HOUR
MIN_BUILD_UP_MS: Final = MS_PER_HOUR // 2
#: A drop also counts as a restart if memory had both doubled and grown by this many bytes.
BUILD_UP_BYTES: Final = 512 << 20
#: A drop also counts as a restart if profiles are missing at that time for this many of their usual intervals.
DOWNTIME_INTERVALS: Final = 3
#: A drop must be at least this many times the median difference between adjacent points.
DROP_JITTER_FACTOR: Final = 5
#: Number of standard errors that make the trend after a restart significant.
TREND_ERRORS: Final = 3

#: The period in which event-loop stalls are counted, their minimum number, and their minimum fraction of the time.
STALL_MINUTES: Final = 60
MIN_STALLS: Final = 5
MIN_STALLED: Final = 0.001
#: Stalls must occur in at least this many steps, so that a single pause is no finding.
MIN_STALL_STEPS: Final = 3

#: Ages at which a release is first and last compared with its predecessor. In between, it is compared again whenever
#: its number of profiles has doubled.
RELEASE_MINUTES: Final = 10
LAST_RELEASE_MINUTES: Final = 180
#: Minimum growth of a function's share, in percentage points.
MIN_POINTS: Final = 2.0

# Rises. Change these only together with the figures of ``make bench ARGS=rises``.

#: The smallest rise of each measure's mean. Load alone often causes less.
MIN_RISES: Final = {
    Measure.FAILURES: RiseSize(factor=3.0, added=0.03),
    Measure.DURATION: RiseSize(factor=1.6, added=20e6),
    Measure.QUEUE_TIME: RiseSize(factor=3.0, added=1e9),
}
#: By chance, a queue that is often in use grows to many times the usual spread of its mean waits.
QUEUE_SPREADS: Final = 20.0
#: The smallest rise that two runs of a job can show. Its factor also applies to steps of an hour.
MIN_RUN_RISE: Final = RiseSize(factor=2.0, added=1e9)
#: A task that runs more often is judged like a route, because one burst could slow down several of its runs.
MIN_JOB_INTERVAL_MS: Final = 90_000
#: A call is bad if it fails, or takes this much longer than usual. A rise is severe if half of the calls are bad.
SEVERE_TIME: Final = RiseSize(factor=10.0, added=1e9)
MIN_BAD_CALLS: Final = 5
#: The allowance for sampling error, in a baseline and in a rise that is nearly severe.
STANDARD_ERRORS: Final = 2.0
#: Such a borderline rise waits this long. With delivery and an uncertain start, it is listed within three minutes.
BORDERLINE_MS: Final = 130_000

#: A step with this score is clearly high: twelve times as likely at the higher level as at the usual one.
CLEAR_SCORE: Final = 2.5
#: The evidence that ends a severe episode: about eight usual calls.
RECOVERY_SCORE: Final = 2 * CLEAR_SCORE
#: A burst of three minutes touches four steps.
BURST_MS: Final = 4 * MS_PER_MINUTE
#: A smaller rise is listed, but sends no message.
NOTABLE_RISE_FACTOR: Final = 1.9
#: From this factor on, a job sends one at its second run.
NOTABLE_JOB_FACTOR: Final = 4.5
#: Two uploads can show a severe rise, and two hours a ramp. Two runs must both be clear, and without precedent.
SUDDEN: Final = RisePattern(min_evidence=11.0, max_score=10.0, min_score=-10.0)
UNPRECEDENTED: Final = SUDDEN._replace(min_evidence=15.0, above_peak=MIN_RISES[Measure.DURATION].factor)
#: Any other rise needs four clearly high steps besides a burst, or more steps that are less clear.
LASTING: Final = RisePattern(min_evidence=9.0, max_score=CLEAR_SCORE, min_score=-CLEAR_SCORE, ignores_burst=True)
#: Usual steps count little against trouble that comes and goes, so it needs more evidence, and twice the size.
INTERMITTENT: Final = LASTING._replace(min_evidence=20.0, min_score=-0.5)

#: A series with fewer recent steps is extended to this many with earlier hours, from at most this many days.
BASELINE_STEPS: Final = 45
HISTORY_DAYS: Final = 14
#: A series with enough steps but few calls in them is extended by this many hours.
BASELINE_HOURS: Final = 3
#: A baseline needs this many calls and this fraction of the steps. At most the last fraction of it may be clearly high.
MIN_BASELINE_CALLS: Final = 5
MIN_BASELINE_FRACTION: Final = 0.2
MAX_BASELINE_HIGH: Final = 0.2
#: The usual level leaves out steps that are this many interquartile ranges above the third quartile.
OUTLIER_SPREADS: Final = 5.0
#: Added to a baseline's squared relative deviations, because a few steps can be alike by chance.
PRIOR_VARIANCE: Final = 0.5
#: Levels are scored as at most this far apart. Otherwise, 10 ms in a queue would be more like 10 s than like 1 ms.
MAX_SCORED_FACTOR: Final = 20.0
#: However many calls a step has, its mean is no more certain than that of this many independent ones.
MAX_INDEPENDENT_CALLS: Final = 30

#: A rise that returns within this time is the same finding. From this episode on, it stays listed during its pauses.
RELAPSE_MS: Final = 30 * MS_PER_MINUTE
INTERMITTENT_EPISODES: Final = 3
#: After this time, and the usual time for this many calls, the new level is the usual one.
MAX_RISE_MS: Final = 24 * MS_PER_HOUR
MAX_RISE_CALLS: Final = 7
#: A route waits for a destination or a pool if that has this share of its added time or of its failures.
MIN_WAIT_SHARE: Final = 0.5
#: A host accounts for a change if the others grew by at most this fraction of its growth, in total and relatively.
MAX_OTHER_HOSTS_GROWTH: Final = 0.25

#: For how many consecutive hours a service must have sent profiles, and for how many hours its silence is reported.
SENT_HOURS: Final = 12
STOPPED_HOURS: Final = 36
#: Regular downtime may begin this much earlier or later than on another day, and may end this much later.
STOP_TOLERANCE_HOURS: Final = 2
START_TOLERANCE_HOURS: Final = 1
#: Minimum fraction of a sender's profiles that are rejected, and how long the finding stays after the last rejection.
REJECTED_SHARE: Final = 0.01
REJECTED_MINUTES: Final = 60
#: The next rejection is overdue after this many times the mean interval between the earlier rejections.
REJECTION_MISSED_INTERVALS: Final = 3
#: A problem counts as fixed if profiles arrive this long after the last rejection or stall.
RECOVERED_MINUTES: Final = 10

#: A dismissed finding reappears when its severity grows by this factor.
CLEARLY_WORSE: Final = 1.5

#: How long a death is listed, so that one in the night is seen in the morning, and how late its report may arrive.
#: What makes a call stuck is in :mod:`ingest.insights.process_state.thresholds`, because pages and alerts use it too.
DEATH_HOURS: Final = 12
LATE_DEATH_MINUTES: Final = 60

#: The periods in which growth towards a cgroup's memory limit is looked for. Each is divided into blocks.
LIMIT_WINDOW_MINUTES: Final = (5, 10, 20, 40, 80)
LIMIT_BLOCKS: Final = 5
#: Growth is steady if each block rises by this fraction of the mean rise. A jump or a plateau does not.
MIN_BLOCK_RISE: Final = 0.4
#: The smallest growth in a period, as a fraction of the limit.
MIN_LIMIT_GROWTH: Final = 0.03
#: Growth is extrapolated for at most this many times its own length, so that a start-up raises no alarm.
LIMIT_HORIZON_FACTOR: Final = 2.0
#: From this fraction of the limit on, growth is reported even if memory was higher before.
NEARLY_FULL: Final = 0.8
