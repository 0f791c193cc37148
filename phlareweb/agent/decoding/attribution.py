"""Divides each thread's CPU time, as measured by the kernel, among the stacks sampled in that thread.

The totals are therefore exact, however few samples there are. Samples only determine each stack's share.

A *meter* (``native/calls.c``) measures the CPU time that a thread spends on one route or task. The time of each meter
is divided among the samples that were taken while that meter was running, by the rules of ``estimator.py``.

Time outside meters waits for its thread's next sample. In a mostly idle thread that could take minutes, so the time of
such *sparse* threads is pooled by name, and follows the rules of a meter. It is then reported with the next upload.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Container, Mapping, Sequence
from enum import IntEnum
from typing import NamedTuple

from phlareweb.agent.decoding.budget import MAX_OTHER_PERIOD_NS
from phlareweb.agent.decoding.estimator import (
    DENSE_SAMPLES,
    MAX_DELAY_NS,
    MAX_SCALE,
    WeightQueue,
    add_scaled,
    divide,
    is_dense,
    total_weight,
)
from phlareweb.agent.delivery.profiles import Frame, LabelPairs, Samples, Stack, without_span
from phlareweb.agent.labels import with_defaults
from phlareweb.agent.schemas import BETWEEN_SAMPLES, NATIVE_THREADS, NOT_SAMPLED, SampleKey, add_sample

#: Stands for the threads that ended before the sampler found them.
UNKNOWN_THREADS = 0
#: A thread that uses less CPU time may end between two ticks. Such threads are pooled by name.
SHORT_THREAD_NS = 20_000_000
#: A thread that uses this much without a sample is not being sampled: it may have blocked the timer's signal.
MAX_UNSAMPLED_NS = 200_000_000
#: A thread is sparse once its time has waited for a sample in this many intervals.
MAX_WAITS = 3
#: Less time of sparse threads waits for a later upload, so that an idle process need not send a CPU profile with each.
MIN_SPARSE_NS = 2_000_000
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
        callers = [caller for caller in candidates if self._is_caller(caller)]
        if not callers:
            return [_UNATTRIBUTED_NATIVE]
        recent = [caller for caller in callers if caller.idle_ns < _LONG_IDLE_NS] or [
            min(callers, key=lambda caller: caller.idle_ns)
        ]
        return [((NATIVE_THREADS, *caller.key[0]), caller.key[1]) for caller in recent]

    def _is_caller(self, candidate: PossibleCaller) -> bool:
        line = candidate.key[0][0]
        if not line[1] or line[1].endswith(_WAITING_FILES):
            return False
        self._sleeps[line] += 1 if candidate.state == CallerState.SLEEPS else -1
        return candidate.state == CallerState.WAITS or (candidate.state == CallerState.RUNS and self._sleeps[line] < 0)


class _Account:
    """The unreported samples and CPU time outside meters of one thread, or of short threads that share a name."""

    def __init__(self) -> None:
        self.sampled: Samples = {}  #: weight and count
        self.unreported_ns = 0
        self.total_ns = 0
        self.has_ended = False
        self.waits = 0  #: the consecutive intervals in which ``unreported_ns`` had no sample
        self.is_sparse = False
        self.unsampled_ns = 0  #: handed to the pool of sparse threads since the last sample

    def joins_pool(self) -> bool:
        """End an interval, and return whether its time and samples belong to the pool of sparse threads."""
        self.waits = self.waits + 1 if self.unreported_ns and not self.sampled else 0
        self.is_sparse = self.is_sparse or self.waits >= MAX_WAITS
        self.unsampled_ns = 0 if self.sampled else self.unsampled_ns
        # With more time, it either has enough samples of its own, or cannot be sampled.
        return self.is_sparse and self.unsampled_ns + self.unreported_ns < MAX_UNSAMPLED_NS

    def move_to(self, pool: _MeterAccount) -> None:
        """Hand the unreported time and the samples to the pool of sparse threads."""
        for key, (weight_ns, count) in self.sampled.items():
            add_sample(pool.sampled, key, weight_ns, count)
            pool.calls[without_span(key[1])] += weight_ns
        pool.time_ns += self.unreported_ns
        pool.period_ns = MAX_OTHER_PERIOD_NS
        self.unsampled_ns += 0 if self.sampled else self.unreported_ns
        self.sampled, self.unreported_ns = {}, 0

    def settle(self, samples: Samples, name: str | None, is_due: bool) -> None:
        """Divide the unreported CPU time among the sampled stacks, and add the result to ``samples``.

        If no stack was sampled, the time is carried over to the next call, unless ``is_due`` is set or too much time
        has accumulated.
        """
        is_overdue = self.unreported_ns >= MAX_UNSAMPLED_NS
        if not self.unreported_ns or not (self.sampled or is_overdue or is_due):
            return
        unsampled = ((NOT_SAMPLED,), (("thread", name),)) if name else _UNATTRIBUTED_NATIVE
        add_scaled(samples, self.sampled or {unsampled: [1, 0]}, self.unreported_ns)
        self.sampled, self.unreported_ns = {}, 0


class _MeterAccount:
    """The unreported samples and CPU time of one meter, in the threads that share a name."""

    def __init__(self, meter: LabelPairs, thread: str) -> None:
        self._meter, self._thread = meter, (("thread", thread),)
        self.sampled: Samples = {}  #: weight and count
        self.time_ns = self.period_ns = 0
        self.queue = WeightQueue()
        #: Recent weights by the labels of their calls. In an event loop, a meter also runs for other handlers' calls.
        self.calls: Counter[LabelPairs] = Counter()

    def settle(self, profile: Samples, now_ns: int) -> None:
        """Add exactly the measured time to ``profile``."""
        weight_ns = total_weight(self.sampled)
        if not (self.time_ns and is_dense(self.time_ns, self.period_ns, self.sampled)):
            self.queue.add(self.sampled, profile, now_ns)
            self._add_stackless(profile, BETWEEN_SAMPLES, self.queue.cover(self.time_ns, profile))
        else:
            explained_ns = min(self.time_ns, MAX_SCALE * weight_ns)
            add_scaled(profile, self.sampled, explained_ns)
            self._add_stackless(profile, (NOT_SAMPLED,), self.time_ns - explained_ns)
        if self.calls.total() > DENSE_SAMPLES * self.period_ns:
            self.calls = +Counter({labels: weight // 2 for labels, weight in self.calls.items()})
        self.sampled, self.time_ns, self.period_ns = {}, 0, 0

    def _add_stackless(self, profile: Samples, stack: Stack, time_ns: int) -> None:
        calls = self.calls or {self._meter: 1}
        for labels, share_ns in zip(calls, divide(time_ns, list(calls.values())), strict=True):
            if share_ns:
                add_sample(profile, (stack, with_defaults(labels, self._thread)), share_ns, 0)


class CpuAttribution:
    """Collects samples and CPU times by thread id and by meter (the CPU timer of a route or task).

    A meter is identified by the labels of its route or task. The empty tuple means that no meter was running.
    """

    def __init__(self, names: Mapping[int, str], period_ns: int) -> None:
        """``names`` is a live view of each Python thread's ``thread`` label. ``period_ns`` is that of the full rate."""
        self._names, self._period_ns = names, period_ns
        self._threads: defaultdict[int, _Account] = defaultdict(_Account)
        self._short_threads: defaultdict[str | None, _Account] = defaultdict(_Account)  #: by name
        self._meters: dict[tuple[LabelPairs, str], _MeterAccount] = {}

    def add_sample(
        self, thread: int, key: SampleKey, weight_ns: int, meter: LabelPairs = (), call: LabelPairs = ()
    ) -> None:
        """Add a sample with a positive weight. ``call`` has the labels of the call that it belongs to."""
        if meter:
            account = self._meter_account(thread, meter)
            account.calls[call] += weight_ns
            add_sample(account.sampled, key, weight_ns, 1)
        else:
            add_sample(self._threads[thread].sampled, key, weight_ns, 1)

    def add_native_sample(self, thread: int, keys: Sequence[SampleKey], weight: int) -> None:
        """Add a sample of a native library's thread, divided equally among the stacks in ``keys``.

        The CPU time of threads that are unknown to the sampler is also divided among these samples.
        """
        for key in keys:
            self.add_sample(thread, key, weight // len(keys))
            add_sample(self._threads[UNKNOWN_THREADS].sampled, key, weight // len(keys), 0)

    def add_time(self, thread: int, cpu_ns: int, has_ended: bool = False) -> None:
        """Add CPU time that the kernel counted outside meters."""
        account = self._threads[thread]
        account.unreported_ns += cpu_ns
        account.total_ns += cpu_ns
        account.has_ended = has_ended

    def add_metered_time(self, thread: int, cpu_ns: int, meter: LabelPairs, period_ns: int = 0) -> None:
        """Add the CPU time of a meter. ``period_ns`` is the period to which a budget has thinned its samples."""
        if meter:
            account = self._meter_account(thread, meter)
            account.time_ns += cpu_ns
            account.period_ns = max(account.period_ns, period_ns, self._period_ns)
        else:
            self.add_time(thread, cpu_ns)

    def drain(self, is_last: bool) -> Samples:
        """Return the CPU time outside meters per stack since the last call."""
        samples: Samples = {}
        if (unknown := self._threads.pop(UNKNOWN_THREADS, None)) is not None:
            unknown.settle(samples, None, is_due=True)
        for thread, account in list(self._threads.items()):
            if thread in self._names and account.joins_pool():
                account.move_to(self._meter_account(thread, ()))
            elif account.has_ended and account.total_ns < SHORT_THREAD_NS:
                pool = self._short_threads[self._names.get(thread)]
                for key, values in account.sampled.items():
                    add_sample(pool.sampled, key, *values)
                pool.unreported_ns += account.unreported_ns
            else:
                account.settle(samples, self._names.get(thread), is_last or account.has_ended)
            if account.has_ended:
                del self._threads[thread]
        for name, pool in self._short_threads.items():
            pool.settle(samples, name, is_last)
        return samples

    def settle_meters(self, profile: Samples, surplus: Samples, now_ns: int, due: Container[LabelPairs] | None) -> None:
        """Add the time of the meters to the profiles of ``CPU`` and ``CPU_SURPLUS`` of one upload.

        A short time without samples is carried over, unless its meter is ``due``. With None, nothing is held back.
        """
        for (meter, _), account in self._meters.items():
            account.queue.expire(now_ns - MAX_DELAY_NS, surplus)
            is_due = due is None or meter in due or account.time_ns >= (MAX_UNSAMPLED_NS if meter else MIN_SPARSE_NS)
            if account.sampled or (account.time_ns and is_due):
                account.settle(profile, now_ns)
            if due is None:
                account.queue.expire(now_ns, surplus)

    def _meter_account(self, thread: int, meter: LabelPairs) -> _MeterAccount:
        key = meter, self._names.get(thread, "unnamed")
        return self._meters.get(key) or self._meters.setdefault(key, _MeterAccount(*key))
