"""The thresholds of verdicts, each with its unit and reason.

A *fraction* is relative to the smaller of two values unless stated otherwise, a *share* is a fraction of a whole
profile, and a *factor* is a ratio of two values. Change a threshold only with error rates from before and after, on
the same recordings: ``make bench ARGS=releases``.
"""

from __future__ import annotations

from typing import Final

# Significance

#: Probability of a false alarm per comparison. Each quantity is tested in two ways, which share it evenly.
SIGNIFICANCE_LEVEL: Final = 0.05
#: The same for tests that treat each call as an observation. It is stricter, because calls are not independent.
COUNT_LEVEL: Final = 0.01
#: Non-empty steps per side. Fewer allow too few permutations for ``SIGNIFICANCE_LEVEL``.
MIN_STEPS: Final = 5
#: Calls per side with which a handler is compared although they fall in too few steps, as in a short test run.
MIN_CALLS: Final = 10
#: The number of intervals that a side is divided into to test a measure per call, the share of a function, and a share
#: within a caller. Adjacent profiles are correlated, and long intervals less so. Shares within a caller barely depend
#: on the workload, so they can use more intervals.
CALL_INTERVALS: Final = 12
FUNCTION_INTERVALS: Final = 6
CALLER_INTERVALS: Final = 12
#: A side is divided into this many periods to see whether a difference lasts. A period shows a difference if it has
#: this fraction of it; the rest allows for noise.
LASTING_PERIODS: Final = 4
MIN_LASTING_FRACTION: Final = 1 / 3
#: Added to the standard error, as a fraction of the smallest change, because a few observations may agree by luck.
MIN_SPREAD: Final = 0.2

# Warm-up

#: A handler's first step is a warm-up if its calls need this factor more CPU time than the later calls, and if the
#: excess in nanoseconds is more than sampling can explain.
WARM_UP_FACTOR: Final = 2.0
WARM_UP_NS: Final = 50e6

# Queries and failures, which are counted exactly

#: The smallest change in the queries per call, as a number and as a fraction. One more query is a usual new feature.
MIN_QUERIES: Final = 2.0
MIN_QUERY_CHANGE: Final = 0.25
#: The fraction for handlers whose calls differ between the sides and fall in too few steps to show their variation.
MIN_UNTESTED_QUERY_CHANGE: Final = 1.0
#: The smallest change in the failure rate, as a fraction of all calls and of the smaller rate. With many calls, far
#: smaller changes are significant.
MIN_FAILURE_RATE: Final = 0.01
MIN_FAILURE_CHANGE: Final = 0.5
#: Replayed calls that start or stop failing at this rate need no test. Rarer failures may be chance.
CLEAR_FAILURE_RATE: Final = 0.25
#: Two sides ran the same workload if this fraction of their calls belongs to handlers with equal numbers of calls.
MIN_REPLAYED_FRACTION: Final = 0.5

# CPU time per call

#: The smallest change of a handler, as a fraction relative to the other handlers, which show the machine's speed. At
#: least half of it must also show in the handler's plain cost.
MIN_CPU_CHANGE: Final = 0.1
#: A handler's change must also amount to this fraction of the smallest change of a function, so that rare and cheap
#: handlers do not decide a verdict.
MIN_CPU_MATERIALITY: Final = 0.25
#: The smallest decrease if a side has one instance. Two processes of the same code can differ by this much for their
#: whole life. Smaller increases are still reported, because a missed regression costs more than a missed improvement.
MIN_SINGLE_DECREASE: Final = 0.15
#: With fewer calls on a side, one expensive call (imports, a garbage collection) moves the mean by ``MIN_CPU_CHANGE``.
#: The handler's own change must then be as large as a common one.
MIN_PRECISE_CALLS: Final = 10
#: The smallest change if most handlers change together, as they also do on another machine: as a fraction, and in
#: standard deviations between ``COMMON_INTERVALS`` intervals and between instances.
MIN_COMMON_CHANGE: Final = 0.3
COMMON_DEVIATIONS: Final = 3.0
COMMON_INTERVALS: Final = 6
#: A common change is mentioned from this fraction on, even if it is no finding, because it can hide a regression.
MIN_NOTED_COMMON_CHANGE: Final = 0.15
#: Handlers with at least this share of the CPU time have equal weight in the estimate of the machine's speed. Smaller
#: handlers are noisier and weigh less.
FULL_VOTE_SHARE: Final = 0.05
#: The changes of handlers differ by this much through noise alone, as a difference of logarithms.
EVEN_SPREAD: Final = 0.05
#: The number of unchanged handlers that suffice to show the machine's speed.
MIN_STEADY_HANDLERS: Final = 3
#: The common change is the value closest to 0 between these weighted quantiles of the handlers' changes.
COMMON_QUANTILES: Final = (0.4, 0.6)
#: The weighted quantile that represents the handlers that changed least. The minimum itself is too noisy.
LOW_CHANGE_QUANTILE: Final = 0.1
#: A machine changes the speed of some code up to this factor more than the rest, depending on its use of caches.
MAX_UNEVEN_FACTOR: Final = 2.0
#: A call takes up to this factor more CPU time on an idle host than on a busy one.
MAX_IDLE_FACTOR: Final = 1.6
#: With too few steps or samples for a test, the CPU time must change by this factor and by these nanoseconds in total.
CLEAR_CPU_FACTOR: Final = 2.0
CLEAR_CPU_NS: Final = 300e6

# New work in a handler whose CPU time did not change significantly

#: Its stacks are searched if its CPU time per call grew by this factor, and by these nanoseconds in total. Less would
#: have too few samples.
SUSPECT_FACTOR: Final = 1.05
SUSPECT_NS: Final = 100e6
#: A function's share of the handler must grow by this factor, which a slower machine cannot cause, and must add this
#: fraction to the handler's CPU time.
NEW_WORK_FACTOR: Final = 3.0
MIN_NEW_WORK_FRACTION: Final = 0.08
#: Probability of a false alarm per function. It allows for a hundred functions.
NEW_WORK_LEVEL: Final = 1e-4
#: New work of the whole service must be sampled in handlers that have this fraction of the calls.
MIN_NEW_WORK_CALLS: Final = 0.75

# New handlers

#: A new handler is expensive if its calls have this percentage of the total, and if each costs at least these
#: nanoseconds or queries, and this factor of the baseline's typical call. In a test suite, the percentage says nothing
#: about real traffic, so the factor is higher.
MIN_NEW_POINTS: Final = 4.0
MIN_NEW_CPU_NS: Final = 5e6
MIN_NEW_QUERIES: Final = 20.0
NEW_FACTOR: Final = 0.5
NEW_FACTOR_IN_TESTS: Final = 2.0
#: A new handler is taken for a renamed one if a handler disappeared that cost at least this fraction per call.
MIN_RENAMED_FRACTION: Final = 2 / 3

# Durations, which a busy host changes too

#: The smallest change in a mean or median, in nanoseconds and as a fraction. Scheduling alone causes less.
MIN_DURATION_NS: Final = 10e6
MIN_DURATION_CHANGE: Final = 0.25
#: The fraction for the 95th percentile, which varies more.
MIN_TAIL_CHANGE: Final = 1.0
#: The smallest change in the mean time in a queue, as a fraction and in nanoseconds; and in a run too short for a test.
MIN_DELAY_CHANGE: Final = 1.0
MIN_DELAY_NS: Final = 100e6
MIN_UNTESTED_DELAY_NS: Final = 1e9
#: A host is blamed for at most this factor. Beyond it, the other handlers have probably changed too.
MAX_HOST_FACTOR: Final = 4.0
#: Durations have changed together if they changed for this fraction of the handlers, and for at least three.
MIN_TOGETHER_FRACTION: Final = 0.6
#: A handler that lasts this factor longer, beyond the others, is mentioned even if no line explains it.
MIN_NOTED_DURATION_FACTOR: Final = 2.0
#: A line blocks if its wall time is this factor of its CPU time. The factor rises to the second value with the line's
#: share of the handler's CPU time, because an overloaded host adds all its delay to a line that has all of it.
BLOCKING_FACTOR: Final = 15.0
HOT_BLOCKING_FACTOR: Final = 150.0
#: The CPU time in nanoseconds that a line may have used without being sampled.
UNSAMPLED_NS: Final = 20e6
#: Thread states are used if they cover this fraction of the wall time, and their runnable part of the CPU time. Each
#: is sampled separately.
MIN_STATE_COVERAGE: Final = 0.7
#: A wait for a lock, an event loop or a local server grows by up to this factor more than computing does on a busy
#: host, because queues form.
MAX_QUEUEING_FACTOR: Final = 2.0
#: This many blocking functions must account for half of the added duration. A busy host delays many.
MAX_BLOCKING_FUNCTIONS: Final = 3
#: Outside application code, calls also wait for thread pools and the GIL. Only a longer wait per call counts there.
MIN_LIBRARY_WAIT_NS: Final = 100e6
#: Without stacks, the added waiting must be this factor of the CPU time of the whole call.
MIN_WAIT_TO_CPU_FACTOR: Final = 5.0
#: Without routes, a change counts only if one kind of request would have to be this factor more frequent to explain it.
MAX_TRAFFIC_SHIFT: Final = 10.0

# One host, pod or region that is slower than the others

#: Its calls must last this factor longer. Hosts of different sizes or generations differ by less.
MIN_OUTLIER_FACTOR: Final = 1.5
#: It must be slower in this fraction of the steps, and each side needs this many calls, so that a few slow calls do not
#: make an outlier.
MIN_OUTLIER_STEP_FRACTION: Final = 0.8
MIN_OUTLIER_CALLS: Final = 30
#: Its excess must be this fraction of the duration of all calls. Among hundreds of pods, a few are always slower.
MIN_OUTLIER_EFFECT: Final = 0.1

# Shares of functions

#: A function below this share counts as absent. A few samples may come from a warm-up or from the previous release.
ABSENT_SHARE: Final = 0.001
#: A ratio that depends on load must differ by at least this many standard errors. Workloads drift slowly, so adjacent
#: intervals are correlated, and differ from later ones more often than a permutation test assumes.
LOAD_ERRORS: Final = 6.0
#: A change in share counts as the code's if this fraction of it remains at equal load, and within the handlers.
MIN_REMAINING_AT_EQUAL_LOAD: Final = 0.5
MIN_REMAINING_IN_HANDLERS: Final = 0.5
#: Overall shares misrepresent a cause if load adds or removes this fraction of its change.
DISTORTED_FRACTION: Final = 0.25
#: Cap on one function's weight, as a share, when estimating the unchanged code. That function may be the one that
#: changed. ``MAX_LOAD_VOTE`` caps one part's vote for a load factor for the same reason.
MAX_UNCHANGED_WEIGHT: Final = 0.02
MAX_LOAD_VOTE: Final = 0.1
#: A handler below this share has too few samples to bound the load of other code.
SMALL_HANDLER_SHARE: Final = 0.02
#: Work is fixed if its cost per process changed by less than this fraction of the change in its share, in logarithms.
FIXED_WORK_FRACTION: Final = 1 / 3

# Causes

#: Changes below this fraction of the largest are not reported as causes, because the workload always varies slightly.
MINOR_CAUSE_FRACTION: Final = 0.2
#: A function must account for this fraction of a growth in share to be its cause.
MIN_CAUSE_FRACTION: Final = 0.5
#: The same for the growth of a handler, which is often spread over several lines.
MIN_LINE_FRACTION: Final = 0.25
#: A function with this fraction of its value in one callee only passes on that callee's changes.
PASS_THROUGH_FRACTION: Final = 0.9
#: A function counts as called more often if its parts deviate from even growth by less than this fraction of it.
EVEN_GROWTH_FRACTION: Final = 0.25
#: Work counts as replaced if less than this fraction of it is left.
REPLACED_FRACTION: Final = 0.25
#: A new function counts as replacing a removed one if their shares differ by less than this fraction.
SAME_COST_FRACTION: Final = 0.2
#: A function runs everywhere if it was sampled in at least three handlers, which have this fraction of the calls.
EVERYWHERE_FRACTION: Final = 0.85
#: A function that runs everywhere is mentioned if it used to cost less than this fraction.
MOSTLY_NEW_FRACTION: Final = 0.25
#: If all handlers got slower, a function is named only if it grew this factor more than the rest.
MIN_UNEVEN_GROWTH_FACTOR: Final = 1.5
#: A line's waiting is not the whole service's if this fraction of it is reported for single handlers.
REPORTED_WAIT_FRACTION: Final = 0.8
#: A library function counts as new if it used to cost less than this fraction. A first call may have run it.
NEW_FUNCTION_FRACTION: Final = 0.01
#: Grown work begins in the outermost function whose relative growth is this fraction of the largest one below it.
STEEPEST_GROWTH_FRACTION: Final = 0.75
#: Two lines are taken for one that an edit has moved if their values differ by less than the difference of these
#: fractions: the first is added to the mismatch of different line numbers, the second caps that of equal numbers.
MOVED_LINE_PENALTY: Final = 0.1
MAX_SAME_LINE_MISMATCH: Final = 0.25
#: A library was only used more if the rest of its work grew by this fraction of the growth of its deepest function.
#: Its upgrade is then not blamed.
MIN_SHARED_GROWTH_FRACTION: Final = 0.5
#: A line's growth is work, not waiting, if this fraction of it is CPU time. A busy host adds the rest.
MIN_WORK_FRACTION: Final = 0.2

# Memory in use

#: The smallest change of a process, as a fraction and in bytes. Allocators and caches cause less.
MIN_MEMORY_CHANGE: Final = 0.1
MIN_MEMORY_BYTES: Final = 8 << 20
#: A change must be at least this factor of the noise between adjacent intervals.
MEMORY_NOISE_FACTOR: Final = 3.0
#: The points of a process on one side. Fewer cannot show the noise.
MIN_MEMORY_POINTS: Final = 3

#: Scripts are judged from this many runs per side: three runs that all exceed three others do so by chance once in 20.
MIN_RUNS: Final = 3
#: The one-sided 5 % level of the rank test of runs, in standard deviations.
RUN_RANK_DEVIATIONS: Final = 1.645
#: The smallest change in a script's median time: as a fraction with fewer than ``MIN_CALLS`` runs, which may all have
#: met a busy machine, and in nanoseconds, because the interpreter's start-up varies. Its CPU time varies far less
#: than its duration, which includes reading files.
MIN_FEW_RUNS_CHANGE: Final = 0.6
MIN_RUN_CHANGE_NS: Final = 100e6
MIN_RUN_CPU_CHANGE_NS: Final = 20e6
#: A side consists of whole runs if their CPU time and the side's agree to this fraction of the larger.
MIN_RUN_FRACTION: Final = 0.8

#: A destination is called about as often as before up to this factor, which allows for another mix of requests. It got
#: slower if the longer calls account for this fraction of a handler's added duration.
MAX_DESTINATION_CALLS_FACTOR: Final = 1.25
MIN_DESTINATION_FRACTION: Final = 0.5

INTERVALS: Final = 12
CLEAR_FACTOR: Final = 2.0
MIN_CHANGE: Final = 0.25
MAJORITY: Final = 0.5
MIN_HANDLERS: Final = 3
MAX_MACHINE_FACTOR: Final = 1.6
MIN_COVERAGE: Final = 0.75
UNSAMPLED_STACKS: Final = 2
