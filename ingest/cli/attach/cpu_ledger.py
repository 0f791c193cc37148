"""Attributes the CPU time that the kernel has measured to sampled stacks."""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable

from ingest.cli.attach.samples import Stack
from ingest.cli.attach.times import UNSEEN, divided


class CpuLedger:
    """Each sample of a thread gets the CPU time that the thread has used since its previous sample.

    A sample is therefore worth nothing while a thread waits for a core, and more if the sampler itself was delayed.
    """

    def __init__(self, period_ns: int) -> None:
        self._period_ns = period_ns
        self._pending: Counter[Hashable] = Counter()  #: by thread: used since its last sample
        self._times: dict[Hashable, Counter[Stack]] = {}  #: by thread
        self._ended: Counter[Stack] = Counter()  #: the last stacks of threads that have ended
        self._last: dict[Hashable, Stack] = {}
        self._excess_ns = 0

    def charge(self, thread: Hashable, cpu_ns: int) -> None:
        """Record CPU time of a thread."""
        self._pending[thread] += cpu_ns

    def sample(self, thread: Hashable, stack: Stack) -> None:
        """Record that a thread uses the CPU in ``stack``."""
        self._times.setdefault(thread, Counter())[stack] += self._pending.pop(thread, 0)
        self._last[thread] = stack

    def end(self, thread: Hashable) -> None:
        """Record that a thread has ended, and that its last CPU time can no longer be read."""
        if (stack := self._last.pop(thread, None)) is not None:
            self._ended[stack] += 1

    def take(self, total_ns: int) -> Counter[Stack]:
        """Return the time per stack since the previous call, given the kernel's total for all threads.

        What the threads' own counters lack was used by threads that have ended. Their last stacks get up to two periods
        each, which also covers the short threads that no sample hit. The rest is reported as unsampled.
        """
        times: Counter[Stack] = Counter()
        for thread in self._pending.keys() | self._times.keys():
            sampled = self._times.get(thread, Counter())
            times.update(sampled)
            times.update(divided(self._pending[thread], +sampled or Counter(sampled.keys() or [UNSEEN])))
        # The total and the threads' counters are read at slightly different times; the next window makes up for it.
        missing_ns = total_ns - times.total() - self._excess_ns
        self._excess_ns = min(max(-missing_ns, 0), 2 * self._period_ns)
        if missing_ns > 0:
            tails_ns = min(missing_ns, 2 * self._period_ns * self._ended.total())
            times.update(divided(tails_ns, self._ended))
            times[UNSEEN] += missing_ns - tails_ns
        self._pending, self._times, self._ended = Counter(), {}, Counter()
        return +times
