"""The thresholds of verdicts, each with its unit and reason.

A *fraction* is relative to the smaller of two values unless stated otherwise, a *share* is a fraction of a whole
profile, and a *factor* is a ratio of two values. Change a threshold only with error rates from before and after:
``make bench ARGS="releases simulated tuning"`` for calls, and ``ARGS=compare`` for functions.
"""

from typing import Final

# Significance

#: Probability of a false alarm per comparison. Each quantity is tested in two ways, which share it evenly.
SIGNIFICANCE_LEVEL: Final = 0.05
#: The same for tests that treat each call or stack as an observation. It is stricter, because they are not independent.
COUNT_LEVEL: Final = 0.01
#: Non-empty steps per side, and runs of a script. Fewer allow too few permutations for ``SIGNIFICANCE_LEVEL``.
MIN_STEPS: Final = 5
MIN_RUNS: Final = 3
#: With fewer calls or runs on a side, a single one (imports, a garbage collection) moves their mean too much.
MIN_CALLS: Final = 10
#: The number of intervals that a side is divided into. Adjacent profiles are correlated, and long intervals less so.
INTERVALS: Final = 12
#: A side is divided into this many periods to see whether a difference lasts. A period shows a difference if it has
#: this fraction of it; the rest allows for noise.
LASTING_PERIODS: Final = 4
MIN_LASTING_FRACTION: Final = 1 / 3
#: Added to the standard error, as a fraction of the smallest change, because a few observations may agree by luck.
MIN_SPREAD: Final = 0.2
#: A part stands for a whole from the first fraction on, and covers it from the second, which allows for sampling.
MAJORITY: Final = 0.5
MIN_COVERAGE: Final = 0.75

# The smallest changes per call

#: The fraction for counts and durations. Another mix of requests and scheduling cause less.
MIN_CHANGE: Final = 0.25
#: The factor for what varies widely or cannot be tested: tails, queues, short runs, warm-ups and new handlers.
CLEAR_FACTOR: Final = 2.0
#: Of queries and outgoing calls. One more is a usual new feature.
MIN_QUERIES: Final = 2.0
#: Of failures, as a fraction of all calls and of the smaller rate. With many calls, far less is significant.
MIN_FAILURE_RATE: Final = 0.01
MIN_FAILURE_CHANGE: Final = 0.5
#: Of a duration; of a wait outside application code (a queue, a thread pool, the start of an interpreter); and of the
#: time in a queue in a run that is too short for a test.
MIN_DURATION_NS: Final = 10e6
MIN_DELAY_NS: Final = 100e6
MIN_UNTESTED_DELAY_NS: Final = 1e9
#: Of any time that was not tested, in all calls of a handler together. The scheduler or a cold cache can add less.
MIN_UNTESTED_TOTAL_NS: Final = 100e6
#: Of the CPU time of a script, because the interpreter's start varies.
MIN_RUN_CPU_CHANGE_NS: Final = 20e6
#: Of the CPU time of a handler, as a fraction relative to the other handlers, which show the machine's speed. At least
#: half of it must also show in the handler's plain cost.
MIN_CPU_CHANGE: Final = 0.1
#: The same for a decrease if a side has one instance. Two processes of the same code can differ by this much for their
#: whole life. Smaller increases are still reported, because a missed regression costs more than a missed improvement.
MIN_SINGLE_DECREASE: Final = 0.15
#: The same if nothing shows the machine's speed, as when most handlers change together.
MIN_COMMON_CHANGE: Final = 0.3
#: A handler's change in CPU time must also amount to this fraction of the smallest change of a function, so that rare
#: and cheap handlers do not decide a verdict.
MIN_CPU_MATERIALITY: Final = 0.25
#: A new handler is expensive if its calls have this percentage of the total, and each has these nanoseconds or queries.
MIN_NEW_POINTS: Final = 4.0
MIN_NEW_CPU_NS: Final = 5e6
MIN_NEW_QUERIES: Final = 20.0
#: A slow host must add this fraction to the duration of all calls. Among hundreds of pods, a few are always slower.
MIN_OUTLIER_EFFECT: Final = 0.1
#: It and the other hosts need this many calls, so that a few slow calls do not make an outlier.
MIN_OUTLIER_CALLS: Final = 30

# What changes although the code does not

#: The same code takes up to this factor longer on another machine, or on the same one at another load.
MAX_MACHINE_FACTOR: Final = 1.6
#: With neither a test nor other handlers to show the machine's speed, CPU time must change by this factor.
UNTESTED_FACTOR: Final = CLEAR_FACTOR * MAX_MACHINE_FACTOR
#: With this many hosts per side, the test over instances shows how much machines differ.
MIN_MACHINES: Final = 4
#: A machine slows some code up to this factor more than the rest, because of its use of caches, or because queues form.
MAX_UNEVEN_FACTOR: Final = 2.0
#: A busy host is blamed for at most this factor of a duration. Beyond it, the other handlers have probably changed too.
MAX_HOST_FACTOR: Final = 4.0
#: Without routes, one kind of request may become this factor more frequent.
MAX_TRAFFIC_SHIFT: Final = 10.0
#: The CPU time of a few imports: the least excess of a warm-up, and the most that a profiler adds to a script's start.
WARM_UP_NS: Final = 50e6
#: The CPU time that a profiler adds at most to a call or an outgoing call, and to a query.
MAX_HOOK_NS: Final = 0.4e6
MAX_QUERY_HOOK_NS: Final = 0.1e6

# The speed of the machine, as the handlers show it

#: The number of handlers that can show a change which they have in common.
MIN_HANDLERS: Final = 3
#: Handlers with at least this share of the CPU time have equal weight. Smaller handlers are noisier and weigh less.
FULL_VOTE_SHARE: Final = 0.05
#: The common change is the value closest to 0 between these weighted quantiles of the handlers' changes.
#: They are close, so that only a tie leaves a choice: any further bias towards 0 blames a handler for the machine.
COMMON_QUANTILES: Final = (0.45, 0.55)
#: A handler's duration shows a busy host only if it changed by this many standard errors.
CONTROL_ERRORS: Final = 2.0
#: A host affects handlers unequally by about this difference of logarithms, which caps the weight of a frequent one.
CONTROL_SPREAD: Final = 0.2
#: The weighted quantile that represents the handlers that changed least. The minimum itself is too noisy.
LOW_CHANGE_QUANTILE: Final = 0.1
#: The changes of handlers differ by this much through noise alone, as a difference of logarithms.
EVEN_SPREAD: Final = 0.05
#: With too few steps for a test, the CPU time must change by these nanoseconds in total. Less has too few samples.
CLEAR_CPU_NS: Final = 300e6
#: New work must add this fraction to its handler's CPU time.
MIN_NEW_WORK_FRACTION: Final = 0.08
#: The least CPU time that counts as an independent observation: a sample at the default rate.
MIN_STACK_NS: Final = 10e6

# Waiting

#: A line blocks if its wall time is this factor of its CPU time. The factor rises to the second value with the line's
#: share of the handler's CPU time, because an overloaded host adds all its delay to a line that has all of it.
BLOCKING_FACTOR: Final = 15.0
HOT_BLOCKING_FACTOR: Final = 150.0
#: A line may have used the CPU time of this many stacks without being sampled.
UNSAMPLED_STACKS: Final = 2
#: This many blocking functions must account for half of the added duration. A busy host delays many.
MAX_BLOCKING_FUNCTIONS: Final = 3
#: Without stacks, the added waiting must be this factor of the CPU time of the whole call.
MIN_WAIT_TO_CPU_FACTOR: Final = 5.0

# Shares of functions

#: Shares of the total depend on the workload, which drifts, so they are tested in fewer than ``INTERVALS``.
FUNCTION_INTERVALS: Final = 6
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
#: A comparison of CPU time is undecided if the largest process has grown by ``CLEAR_FACTOR`` and by these bytes.
MIN_UNDECIDED_BYTES: Final = 64 << 20
#: A change must be at least this factor of the noise between adjacent intervals.
MEMORY_NOISE_FACTOR: Final = 3.0
#: The points of a process on one side. Fewer cannot show the noise.
MIN_MEMORY_POINTS: Final = 3
