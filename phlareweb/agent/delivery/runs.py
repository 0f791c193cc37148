"""Measures a program that serves no calls as one run.

Only its end shows that a program is a run and not a server that is waiting. Its samples are therefore uploaded without
the run's labels, and their sum follows at the end as the run's backlog.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from phlareweb.agent import schemas
from phlareweb.agent.delivery import backlog
from phlareweb.agent.delivery.backlog import Backlog
from phlareweb.agent.delivery.call_profiles import CallTotals
from phlareweb.agent.delivery.endings import Ending
from phlareweb.agent.delivery.process_waits import ProcessWaits
from phlareweb.agent.delivery.profiles import ProcessProfile, Stack
from phlareweb.agent.schemas import SamplesBySchema

_MAIN_THREAD = ("thread", "MainThread")
_MAX_STATES = 20_000


class Run:
    """The costs of a process and of all its profiled descendants."""

    def __init__(self, name: str, pid: int, start_ns: int) -> None:
        """``start_ns`` is monotonic."""
        self.name, self.pid, self.start_ns = name, pid, start_ns
        self.is_open = True  #: False once it has ended, or has turned out to be a server
        self.has_port = False  #: one of its processes listens, so that it counts as a server unless it ends by itself
        self.peak_bytes = 0
        self._costs, self._process_waits = Backlog(), ProcessWaits()
        self._path: Counter[Stack] = Counter()
        self._states: Counter[Stack] = Counter()  #: of all threads and processes, see ``THREAD_STATES``

    def close(self) -> None:
        """Stop collecting, and free the samples."""
        self.is_open, self._costs, self._process_waits = False, Backlog(), ProcessWaits()
        self._states.clear()

    def add(self, profiles: Iterable[ProcessProfile], pid: int, has_cpu_time: bool) -> None:
        """Add profiles of the process ``pid``. Unless ``has_cpu_time``, its CPU profile contains wall time."""
        for profile in profiles if self.is_open else ():
            name, add = profile.schema.name, self._costs.add
            for (stack, labels), values in profile.samples.items():
                if name == schemas.CPU.name and has_cpu_time:
                    add(stack, backlog.CPU, values[0])
                elif name == schemas.WALL.name and pid == self.pid and _MAIN_THREAD in labels:
                    add(stack, backlog.WALL, values[0])
                elif name == schemas.RUN_PATH.name and pid == self.pid:
                    self._path[stack] += values[0]
                elif name == schemas.RUN_STATES.name and (stack in self._states or len(self._states) < _MAX_STATES):
                    self._states[stack] += values[0]
                elif name == schemas.PROCESS_TIMELINE.name:
                    self._process_waits.add(int(labels[0][1]), stack, values[0], pid == self.pid)
                elif name in backlog.OPERATION_COLUMNS:
                    self._costs.add_operations(profile.schema, stack, values)

    def profiles(self, ending: Ending, last_stack: Stack, end_ns: int) -> SamplesBySchema:
        """Return all profiles of the run, which has ended at ``last_stack``."""
        labels, duration_ns, totals = (("task", self.name), schemas.RUN_KIND), end_ns - self.start_ns, CallTotals()
        totals.add(labels, [duration_ns])
        if ending.is_failed_run:
            totals.add_failure(labels, duration_ns, ending.exception or ending.failure(last_stack))
        # Without a path, as in the fallback, the main thread's own samples remain.
        if wall := self._process_waits.divided(self._path or self._costs.column(backlog.WALL)):
            self._costs.reassign(backlog.WALL, wall)
        values = [1, duration_ns, self._costs.total(backlog.CPU), self._costs.total(backlog.QUERIES), self.peak_bytes]
        leaves = {stack[:1] for stack in self._costs.column(backlog.WALL)}
        return totals.drain() | {
            schemas.THREAD_STATES: {
                (state, labels): [wall_ns] for state, wall_ns in self._states.items() if state[1:] in leaves
            },
            schemas.CALL_BACKLOG: self._costs.labelled(labels),
            schemas.RUNS: {(((ending.name, "", 0),), labels): values},
        }
