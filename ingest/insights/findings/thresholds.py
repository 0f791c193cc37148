"""The thresholds of findings, each with its unit and reason. ``docs/reference/findings.md`` has the main ones."""

from __future__ import annotations

from typing import Final

from ingest.time_units import MS_PER_HOUR, MS_PER_MINUTE

#: Number of earlier weeks in the load baseline, and how many of them must have data for an hour of the week.
WEEKS: Final = 4
MIN_WEEKS: Final = 3
#: Window length in hours -> how many times the usual week-to-week deviation an increase must exceed.
CLEAR_HOURS: Final = {12: 4.0, 24: 3.0}
#: Minimum load increase, as a fraction of the usual load and in cores.
MORE_THAN_USUAL: Final = 0.2
MIN_CORES: Final = 0.05
#: Two windows are compared only if their numbers of busy hours differ by at most this factor.
SIMILAR_HOURS_FACTOR: Final = 1.5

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

#: The period in which a rise without a deploy is looked for, in steps of a minute, and for how long one is reported.
#: After that, the new level is the usual one.
RISE_MINUTES: Final = 90
MAX_RISE_HOURS: Final = 24
#: The steps with calls before a rise, which show the usual variation, and from its start on, which show that it lasts.
MIN_BASELINE_STEPS: Final = 10
MIN_RISE_STEPS: Final = 7
#: Of all steps. An older rise has been found before, and a short dip at the start of the period only looks like one.
MIN_BASELINE_FRACTION: Final = 0.2
#: Spikes and bursts of up to this many steps are ignored, before a rise and within it.
SPIKE_STEPS: Final = 3
#: A long baseline may have several spikes, in up to this fraction of its steps.
MAX_SPIKE_FRACTION: Final = 0.1
#: The smallest rise of a mean duration, as a factor and in nanoseconds. Load alone often causes less.
MIN_DURATION_RISE_FACTOR: Final = 1.6
MIN_DURATION_RISE_NS: Final = 20e6
#: The same in standard errors. Hundreds of handlers are tested every minute, and adjacent minutes are correlated.
MIN_RISE_ERRORS: Final = 6.0
#: This fraction of the steps since the start must be high. They and the baseline each need this many calls.
MIN_RISE_STEP_FRACTION: Final = 0.9
MIN_RISE_CALLS: Final = 20
#: The smallest rise of a failure rate, as a fraction of all calls and as a factor, and its probability by chance.
MIN_FAILURE_RISE: Final = 0.03
MIN_FAILURE_RISE_FACTOR: Final = 3.0
RISE_LEVEL: Final = 1e-7
#: A script has too few calls for steps. Its latest runs must all exceed the longest earlier run, by a factor and in
#: nanoseconds. The earlier runs span two days, so that a job that is busy at the same time every day is no finding.
RUN_RISE_HOURS: Final = 48
MIN_BASELINE_RUNS: Final = 5
MIN_RISE_RUNS: Final = 3
MIN_RUN_RISE_FACTOR: Final = 2.0
MIN_RUN_RISE_NS: Final = 1e9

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
