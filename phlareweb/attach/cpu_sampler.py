"""The CPU sampler for CPython 3.11 and later.

py-spy counts a thread as running while it waits for a core, even just after waking from a sleep. py-spy also detects
forks too late. This sampler instead reads from the kernel's scheduler which threads really use the CPU, and for how
long.

py-spy has no per-sample output that could be joined with the scheduler's counters, so this sampler reads stacks itself,
with a table of struct offsets per Python version (``layouts``). austin needs a newer glibc than Debian 12 has, and
``profiling.sampling`` reads only its own Python version.
"""

from __future__ import annotations

import random
import resource
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import count

from phlareweb.attach import processes
from phlareweb.attach.cpu_ledger import CpuLedger
from phlareweb.attach.process_sampler import ProcessSampler
from phlareweb.attach.samples import Frame
from phlareweb.attach.scheduler import has_scheduler_statistics, last_switch_ms, process_cpu_ns, prompt_wakeups
from phlareweb.attach.stack_reader import SymbolCache, UnsupportedPythonError, open_stack_reader
from phlareweb.attach.windows import Window
from phlareweb.common.time_units import NS_PER_SECOND

#: The sampler lowers its sampling rate if necessary, so that it uses at most a quarter of a core.
_MIN_SLEEP_RATIO = 3
_EXIT_CHECK_TICKS = 10


def can_sample(pid: int, with_children: bool) -> bool:
    """Return whether this sampler supports a process's Python version.

    If ``with_children`` is set, all descendants of the process are checked too.
    """
    if not has_scheduler_statistics():
        return False
    found, symbols = False, SymbolCache()
    for member_pid in processes.family_of(pid) if with_children else [pid]:
        try:
            if (reader := open_stack_reader(member_pid, symbols)) is not None:
                reader.close()
                found = True
        except UnsupportedPythonError:
            return False
        except OSError:
            continue
    return found


class CpuSampler:
    """Samples a process, and optionally its descendants."""

    def __init__(self, pid: int, rate_hz: int, with_children: bool) -> None:
        self._pid, self._rate_hz, self._with_children = pid, rate_hz, with_children
        self._ledger = CpuLedger(NS_PER_SECOND // rate_hz)
        self._blocking_lines: set[Frame] = set()
        self._symbols = SymbolCache()
        self._samplers: dict[int, ProcessSampler] = {}

    def windows(
        self, seconds: int, stop: threading.Event, jitter: Callable[[float, float], float] = random.uniform
    ) -> Iterator[Window]:
        """Yield a profile for each consecutive time window. ``seconds`` is the length of a window.

        The last window ends when the process exits or ``stop`` is set.
        """
        with suppress(OSError, ValueError):  # one file stays open per thread
            resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
        for pid in processes.family_of(self._pid) if self._with_children else [self._pid]:
            with suppress(OSError):
                self._add(pid).skip_past_time()
        before_ns, has_ended = self._total_ns(), False
        try:
            while not has_ended:
                start_ns = time.time_ns()
                with prompt_wakeups():
                    process_count = self._sample_for(seconds, stop, jitter)
                has_ended = stop.is_set() or not processes.is_running(self._pid)
                total_ns = self._total_ns()
                times = self._ledger.drain(total_ns - before_ns)
                yield Window(start_ns, time.time_ns() - start_ns, times, process_count)
                before_ns = total_ns
        finally:
            while self._samplers:
                self._samplers.popitem()[1].close()

    def _sample_for(self, seconds: int, stop: threading.Event, jitter: Callable[[float, float], float]) -> int:
        """Sample until the window ends; return the number of processes that were seen."""
        deadline, seen, busy_seconds = time.monotonic() + seconds, set(self._samplers), 0.0
        for tick in count():
            # Random intervals prevent the samples from synchronizing with a periodic program.
            time.sleep(max(jitter(0.5, 1.5) / self._rate_hz - busy_seconds, _MIN_SLEEP_RATIO * busy_seconds))
            switch_ms, began = last_switch_ms(), time.thread_time()
            self._tick(switch_ms)
            busy_seconds = time.thread_time() - began
            seen.update(self._samplers)
            has_ended = tick % _EXIT_CHECK_TICKS == 0 and not processes.is_running(self._pid)
            if has_ended or stop.is_set() or self._pid not in self._samplers or time.monotonic() >= deadline:
                break
        return len(seen)

    def _add(self, pid: int) -> ProcessSampler:
        self._samplers[pid] = ProcessSampler(pid, self._ledger, self._blocking_lines, self._symbols)
        return self._samplers[pid]

    def _tick(self, switch_ms: float | None) -> None:
        pids = list(self._samplers)
        for pid in pids:  # new children are appended to the list, and sampled in the same tick
            sampler = self._samplers[pid]
            try:
                sampler.sample(switch_ms)
            except OSError:
                self._samplers.pop(pid).close()
                continue
            for child in sampler.children() if self._with_children else ():
                if child not in self._samplers:
                    self._add(child)
                    pids.append(child)

    def _total_ns(self) -> int:
        """Return the CPU time of all sampled processes, including the time of exited children that have been reaped."""
        total_ns = 0
        for pid in self._samplers:
            with suppress(OSError):
                total_ns += process_cpu_ns(pid) + (processes.children_cpu_ns(pid) if self._with_children else 0)
        return total_ns
