"""Measures CPU time per interval, for processes and threads that come and go."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

from phlareweb.attach.processes import CpuTimes


@dataclass(frozen=True, slots=True)
class CpuInterval:
    """The measurements of one interval."""

    spent: Mapping[int, CpuTimes]  #: by process; for exited processes, up to the last poll
    lasting: frozenset[tuple[int, int]]  #: processes and threads that lived for the whole interval


class Meter:
    """Polls CPU time counters repeatedly, because a thread's counters disappear when the thread exits."""

    def __init__(self, pids: Callable[[], Iterable[int]], spent_by: Callable[[int], CpuTimes | None]) -> None:
        self._pids, self._spent_by = pids, spent_by
        self._before = self._now()
        self._last = dict(self._before)

    def poll(self) -> dict[int, CpuTimes]:
        """Poll the CPU time counters, and return the counters of the processes that are still running."""
        now = self._now()
        for pid, spent in now.items():
            former = self._last.get(pid, CpuTimes())
            self._last[pid] = CpuTimes(spent.total_ns, {**former.threads, **spent.threads})
        return now

    def drain(self) -> CpuInterval:
        """Return the measurements since the previous call, or since the meter was created."""
        now = self.poll()
        spent = {pid: _since(self._before.get(pid, CpuTimes()), last) for pid, last in self._last.items()}
        lasting = _threads(self._before) & _threads(now)
        self._before, self._last = now, dict(now)
        return CpuInterval(spent, lasting)

    def _now(self) -> dict[int, CpuTimes]:
        return {pid: spent for pid in self._pids() if (spent := self._spent_by(pid)) is not None}


def _since(before: CpuTimes, last: CpuTimes) -> CpuTimes:
    threads = {number: had_ns - before.threads.get(number, 0) for number, had_ns in last.threads.items()}
    return CpuTimes(last.total_ns - before.total_ns, threads)


def _threads(spent: Mapping[int, CpuTimes]) -> frozenset[tuple[int, int]]:
    return frozenset((pid, number) for pid, times in spent.items() for number in times.threads)
