"""Attributes the CPU time that the kernel has measured to sampled stacks."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Hashable
from dataclasses import dataclass, field

from phlareweb.attach.samples import Stack
from phlareweb.attach.times import UNSEEN, apportion


@dataclass(slots=True)
class _Account:
    cpu_ns: int = 0
    running: Counter[Stack] = field(default_factory=Counter)
    waiting: Counter[Stack] = field(default_factory=Counter)


class CpuLedger:
    """Divides the CPU time of each thread among the thread's stack samples.

    Samples that are taken while a thread runs are proportional to CPU time. Samples that are taken while it waits for a
    core are biased, because long bursts of work are preempted more often than short bursts. These biased samples are
    used only if there are too few samples of the thread running.
    """

    def __init__(self, period_ns: int) -> None:
        self._period_ns = period_ns
        self._accounts: defaultdict[Hashable, _Account] = defaultdict(_Account)
        self._ended: Counter[Stack] = Counter()  #: the last stacks of threads that have ended
        self._last: dict[Hashable, Stack] = {}
        self._excess_ns = 0

    def charge(self, thread: Hashable, cpu_ns: int) -> None:
        """Record CPU time of a thread."""
        self._accounts[thread].cpu_ns += cpu_ns

    def sample(self, thread: Hashable, stack: Stack, is_running: bool) -> None:
        """Record a stack sample of a thread that is either running or preempted."""
        account = self._accounts[thread]
        (account.running if is_running else account.waiting)[stack] += 1
        self._last[thread] = stack

    def end(self, thread: Hashable) -> None:
        """Record that a thread has ended.

        The CPU time that the thread used since the last reading is no longer available.
        """
        if (stack := self._last.pop(thread, None)) is not None:
            self._ended[stack] += 1

    def drain(self, total_ns: int) -> Counter[Stack]:
        """Return the CPU time per stack since the previous call.

        ``total_ns`` is the kernel's total for all threads. If it exceeds the sum of the per-thread counters, the
        difference was used by threads that have exited. That time is attributed to the last stacks of the exited
        threads, up to two sampling periods per thread. This also covers short threads that were never sampled. The rest
        is reported as unsampled.
        """
        times: Counter[Stack] = Counter()
        for account in self._accounts.values():
            times.update(self._divide(account))
        # The total and the per-thread counters are read at slightly different times. The next window corrects the
        # difference.
        missing_ns = total_ns - times.total() - self._excess_ns
        self._excess_ns = min(max(-missing_ns, 0), 2 * self._period_ns)
        if missing_ns > 0:
            tails_ns = min(missing_ns, 2 * self._period_ns * self._ended.total())
            times.update(apportion(tails_ns, self._ended))
            times[UNSEEN] += missing_ns - tails_ns
        self._accounts.clear()
        self._ended.clear()
        return +times

    def _divide(self, account: _Account) -> Counter[Stack]:
        if not account.waiting:
            return apportion(account.cpu_ns, account.running or Counter([UNSEEN]))
        # If the running thread has at least half the expected number of samples, those samples get all of its time.
        running_ns = min(account.cpu_ns, 2 * self._period_ns * account.running.total())
        return apportion(running_ns, account.running) + apportion(account.cpu_ns - running_ns, account.waiting)
