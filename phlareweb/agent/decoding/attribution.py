"""Divides each thread's CPU time, as measured by the kernel, among the stacks sampled in that thread.

The totals are therefore exact, however few samples there are. Samples only determine each stack's share.

A *meter* (``native/calls.c``) measures the CPU time that a thread spends on one route or task. The time of each meter
is divided among the samples that were taken while that meter was running.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Container, Mapping, Sequence
from enum import IntEnum
from typing import NamedTuple

from phlareweb.agent.decoding.budget import MAX_CPU_PERIOD_NS
from phlareweb.agent.decoding.stack_pool import MeasuredTime, StackPool, divide
from phlareweb.agent.delivery.profiles import Frame, LabelPairs, Samples, without_span
from phlareweb.agent.labels import with_defaults
from phlareweb.agent.schemas import NATIVE_THREADS, NOT_SAMPLED, SampleKey, add_sample

#: Stands for the threads that ended before the sampler found them.
UNKNOWN_THREADS = 0
#: A thread that uses less CPU time may end between two ticks. Such threads are pooled by name.
SHORT_THREAD_NS = 20_000_000
#: A thread that uses this much without a sample is not being sampled: it may have blocked the timer's signal.
MAX_UNSAMPLED_NS = 200_000_000
_MAX_BUDGETED_UNSAMPLED_NS = 5 * MAX_CPU_PERIOD_NS
#: A thread that has waited this long is less likely to be the caller than one that ran recently.
_LONG_IDLE_NS = 1_000_000_000
_UNATTRIBUTED_NATIVE: SampleKey = ((NATIVE_THREADS,), ())
#: Modules of the standard library in which a thread waits for other Python threads.
_WAITING_FILES = ("/threading.py", "/queue.py", "/concurrent/futures/thread.py")


class CallerState(IntEnum):
    """What a Python thread was doing while a native library's thread was running."""

    RUNS = 0  #: running or runnable, without the GIL
    WAITS = 1  #: waiting on a futex that is neither the GIL nor a Python lock
    SLEEPS = 2  #: in another system call: a sleep, a poll, I/O


class PossibleCaller(NamedTuple):
    """The state of a Python thread at the time when a native thread was sampled."""

    key: SampleKey
    state: int
    idle_ns: int


class CallerFinder:
    """Decides which Python calls a native thread is working for."""

    def __init__(self) -> None:
        #: How much more often each line was seen sleeping than not. A thread that has just woken up is runnable.
        self._sleeps: defaultdict[Frame, int] = defaultdict(int)

    def stacks(self, candidates: Sequence[PossibleCaller]) -> list[SampleKey]:
        """Return one stack for each Python caller of a native thread. Without a caller, return only ``[native
        threads]``.
        """
        callers = [one for one in candidates if self._is_caller(one)]
        if not callers:
            return [_UNATTRIBUTED_NATIVE]
        recent = [one for one in callers if one.idle_ns < _LONG_IDLE_NS] or [min(callers, key=lambda one: one.idle_ns)]
        return [((NATIVE_THREADS, *one.key[0]), one.key[1]) for one in recent]

    def _is_caller(self, candidate: PossibleCaller) -> bool:
        line = candidate.key[0][0]
        if not line[1] or line[1].endswith(_WAITING_FILES):
            return False
        self._sleeps[line] += 1 if candidate.state == CallerState.SLEEPS else -1
        return candidate.state == CallerState.WAITS or (candidate.state == CallerState.RUNS and self._sleeps[line] < 0)


def _as_estimate(earlier: Samples) -> Samples:
    """Return the weights of earlier samples, to represent work that has none. That work was not part of their spans."""
    weights: Samples = {}
    for (stack, labels), (weight, _) in earlier.items():
        add_sample(weights, (stack, without_span(labels)), weight, 0)
    return weights


class _Account:
    """The unreported samples and CPU time of one thread, or of a pool of threads that share a name."""

    def __init__(self) -> None:
        self.sampled: Samples = {}  #: weight and count
        self.previous: Samples = {}
        self.unreported_ns = 0
        self.total_ns = 0
        self.has_ended = False

    def settle(self, samples: Samples, name: str | None, is_due: bool) -> None:
        """Divide the unreported CPU time among the sampled stacks, and add the result to ``samples``.

        If no stack was sampled, the time is carried over to the next call, unless ``is_due`` is set or too much time
        has accumulated.
        """
        is_overdue = self.unreported_ns >= MAX_UNSAMPLED_NS
        if not self.unreported_ns or not (self.sampled or is_overdue or is_due):
            return
        sampled = self.sampled
        if not sampled and not is_overdue:
            sampled = _as_estimate(self.previous)
        if not sampled:
            sampled = {((NOT_SAMPLED,), (("thread", name),)) if name else _UNATTRIBUTED_NATIVE: [1, 0]}
        shares = divide(self.unreported_ns, [weight for weight, _ in sampled.values()])
        for (key, (_, count)), share_ns in zip(sampled.items(), shares, strict=True):
            add_sample(samples, key, share_ns, count)
        self.previous, self.sampled, self.unreported_ns = sampled, {}, 0


class CpuAttribution:
    """Collects samples and CPU times by thread id and by meter (the CPU timer of a route or task).

    A meter is identified by the labels of its route or task. The empty tuple means that no meter was running.
    """

    def __init__(self, stacks: StackPool) -> None:
        #: Under a budget, one interval has too few samples of a meter, so its time waits for :meth:`submit_carried`.
        self.is_budgeted = False
        self._stacks = stacks
        self._threads: defaultdict[tuple[int, LabelPairs], _Account] = defaultdict(_Account)
        #: Combined accounts by thread name and meter, for work that has too few samples in any single thread.
        self._pools: defaultdict[tuple[str | None, LabelPairs], _Account] = defaultdict(_Account)

    def add_sample(self, thread: int, key: SampleKey, weight: int, meter: LabelPairs = ()) -> None:
        """Add a sample. ``weight`` must be positive, and must have the same unit for all samples of a thread."""
        add_sample(self._threads[thread, meter].sampled, key, weight, 1)

    def add_native_sample(self, thread: int, keys: Sequence[SampleKey], weight: int) -> None:
        """Add a sample of a native library's thread, divided equally among the stacks in ``keys``.

        The CPU time of threads that are unknown to the sampler is also divided among these samples.
        """
        for key in keys:
            self.add_sample(thread, key, weight // len(keys))
            add_sample(self._threads[UNKNOWN_THREADS, ()].sampled, key, weight // len(keys), 0)

    def add_time(self, thread: int, cpu_ns: int, has_ended: bool = False, meter: LabelPairs = ()) -> None:
        """Add CPU time that the kernel counted."""
        account = self._threads[thread, meter]
        account.unreported_ns += cpu_ns
        account.total_ns += cpu_ns
        account.has_ended = has_ended

    def take(self, names: Mapping[int, str], is_last: bool) -> Samples:
        """Return the CPU time per stack since the last call.

        ``names`` maps the id of each Python thread to its ``thread`` label.
        """
        samples: Samples = {}
        if (unknown := self._threads.pop((UNKNOWN_THREADS, ()), None)) is not None:
            unknown.settle(samples, None, is_due=True)
        for (thread, meter), account in list(self._threads.items()):
            if meter or (account.has_ended and account.total_ns < SHORT_THREAD_NS):
                pool = self._pools[names.get(thread), meter]
                for key, values in account.sampled.items():
                    add_sample(pool.sampled, key, *values)
                pool.unreported_ns += account.unreported_ns
            else:
                account.settle(samples, names.get(thread), is_last or account.has_ended)
            if meter or account.has_ended:
                del self._threads[thread, meter]
        for (name, meter), pool in self._pools.items():
            if not meter:
                pool.settle(samples, name, is_last)
            elif pool.sampled and pool.unreported_ns and not self.is_budgeted:
                self._stacks.previous["cpu", name, meter] = [pool.sampled]
                pool.settle(samples, name, is_last)
        return samples

    def submit_carried(self, profile: Samples, due: Container[LabelPairs] | None) -> None:
        """Pass the meters' time that :meth:`take` has carried over to the pool, which adds it to ``profile``.

        A short time without samples is carried further, unless its meter is ``due``. None means that all are.
        """
        limit_ns = _MAX_BUDGETED_UNSAMPLED_NS if self.is_budgeted else MAX_UNSAMPLED_NS
        for (name, meter), pool in list(self._pools.items()):
            if not meter or (pool.sampled and not pool.unreported_ns):
                continue
            labels = with_defaults(meter, (("thread", name or "unnamed"),))
            if not pool.sampled and pool.unreported_ns >= limit_ns:
                add_sample(profile, ((NOT_SAMPLED,), labels), pool.unreported_ns, 0)
            elif pool.unreported_ns:
                if not (pool.sampled or due is None or meter in due):
                    continue
                self._stacks.add(("cpu", name, meter), MeasuredTime(pool.unreported_ns, pool.sampled, profile, labels))
            del self._pools[name, meter]
