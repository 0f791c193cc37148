"""Scales py-spy's samples to the time that the kernel measured.

py-spy cannot see whether a thread is running or waiting for a core, and it falls behind on a busy machine. A thread's
total time therefore comes from the kernel. The samples only determine how that time is divided among stacks.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Container, Mapping

from phlareweb.attach.processes import CpuTimes
from phlareweb.attach.samples import Frame, Samples, Stack

#: The placeholder stack for CPU time that has no samples, such as the time of non-Python programs and of very short
#: work.
UNSEEN: Stack = (Frame("(threads without samples)"),)


def processor_time(samples: Samples, spent: Mapping[int, CpuTimes], period_ns: int) -> Counter[Stack]:
    """Return the CPU time of each stack. The values add up to the CPU time of the processes in ``spent``.

    If a thread or process ended before its counters were read, each of its samples counts as one sampling period.
    """
    times: Counter[Stack] = Counter()
    left = {pid: times.total_ns for pid, times in spent.items()}
    is_known = {thread: thread[0] in spent and thread[1] in spent[thread[0]].threads for thread in samples}
    # Process the measured threads first. The CPU time that remains for their process then limits the estimates for its
    # other threads.
    for thread, stacks in sorted(samples.items(), key=lambda item: not is_known[item[0]]):
        pid, number = thread
        had_ns = spent[pid].threads[number] if is_known[thread] else stacks.total() * period_ns
        if pid in left:
            had_ns = min(had_ns, left[pid])
            left[pid] -= had_ns
        times.update(apportion(had_ns, stacks))
    times[UNSEEN] += sum(left.values())
    return +times


def wall_time(samples: Samples, lasting: Container[tuple[int, int]], elapsed_ns: int, period_ns: int) -> Counter[Stack]:
    """Return the wall time that threads spent in each stack.

    ``lasting`` lists the threads that existed for the whole sampling window.
    """
    times: Counter[Stack] = Counter()
    for thread, stacks in samples.items():
        times.update(apportion(elapsed_ns if thread in lasting else stacks.total() * period_ns, stacks))
    return +times


def apportion(amount: int, shares: Counter[Stack]) -> Counter[Stack]:
    """Split ``amount`` into integer parts in proportion to ``shares``. The parts add up to exactly ``amount``."""
    parts: Counter[Stack] = Counter()
    before = seen = 0
    whole = shares.total()
    for stack, share in shares.items():
        seen += share
        until = amount * seen // whole
        parts[stack], before = until - before, until
    return parts
