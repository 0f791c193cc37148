"""Measures a program that is no server as one run.

Only its end shows that a program is a run and not a server that is waiting. Its samples are therefore uploaded without
the run's labels, and their sum follows at the end as the run's backlog.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Container, Iterable

from phlareweb.agent import schemas
from phlareweb.agent.decoding.thread_states import OTHER, RUNNABLE
from phlareweb.agent.delivery import backlog
from phlareweb.agent.delivery.backlog import Backlog
from phlareweb.agent.delivery.call_profiles import CallTotals
from phlareweb.agent.delivery.endings import Ending
from phlareweb.agent.delivery.meanwhile import Meanwhile
from phlareweb.agent.delivery.process_waits import ProcessWaits
from phlareweb.agent.delivery.profiles import ProcessProfile, Stack
from phlareweb.agent.delivery.protocol import InterpreterExit, RunStart
from phlareweb.agent.delivery.serving import MAIN_THREAD, ServingTime, is_serving
from phlareweb.agent.delivery.subprocesses import unprofiled_executables
from phlareweb.agent.delivery.timeline import SlotLabels, Strand, slot_labels, slots_before
from phlareweb.agent.schemas import SamplesBySchema

_STATE_PROFILES = (schemas.RUN_STATES.name, schemas.THREAD_STATES.name)
_MAX_STATES = 20_000
#: Subprocesses are sampled this often in a run's age, within these bounds of the interval.
_SUBPROCESS_SAMPLES, _MIN_SUBPROCESS_PAUSE_NS, _MAX_SUBPROCESS_PAUSE_NS = 50, 100_000_000, 2 * 10**9


class Run:
    """The costs of a process and of all its profiled descendants."""

    def __init__(self, start: RunStart, pid: int, has_report: Callable[[], bool] = bool) -> None:
        """``has_report`` returns whether ``phlare run`` will show the program's tables."""
        self.pid, self._start, self._has_report = pid, start, has_report
        self.is_open = True  #: False once it has ended, or nothing needs its costs
        self.is_counted = True  #: False once the program has turned out to be a server, or to have calls
        self.has_port = False  #: one of its processes has listened
        self.handles_sigterm = False  #: as of the latest search for a port
        self.has_ended_as_server = False
        self._serving = ServingTime(start.start_ns)
        self.peak_bytes = 0
        self._costs, self._process_waits, self._meanwhile = Backlog(), ProcessWaits(), Meanwhile()
        self._path: Counter[Stack] = Counter()
        self._states: Counter[Stack] = Counter()  #: of all threads and processes, see ``THREAD_STATES``
        self._descendants_cpu_ns = 0  #: the part of the costs that is not the first process's
        self._subprocesses_at_ns = start.start_ns

    @property
    def subprocess_pause_ns(self) -> int:
        """The interval at which :meth:`sample_subprocesses` takes samples. It grows with the run's age."""
        pause_ns = (self._subprocesses_at_ns - self._start.start_ns) // _SUBPROCESS_SAMPLES
        return min(max(pause_ns, _MIN_SUBPROCESS_PAUSE_NS), _MAX_SUBPROCESS_PAUSE_NS)

    @property
    def waits_for_connections(self) -> bool:
        """Whether the program behaves as a server, although it may have had no call."""
        return self.has_port and self._serving.is_prevailing

    def note_ending(self, ending: Ending, last_stack: Stack) -> None:
        """Stop counting the run if it is a server that was stopped or has crashed. ``last_stack`` is its main thread's.

        A server that handles its stop exits with 0, as if it had ended by itself.
        """
        was_serving = self.waits_for_connections or (self.has_port and is_serving(ending.exception or last_stack))
        if was_serving and (self.handles_sigterm or not ending.is_success):
            self.has_ended_as_server = True
            self.close()

    def close(self) -> None:
        """Stop collecting, and free the samples."""
        self.is_open = self.is_counted = False
        self._costs, self._process_waits, self._meanwhile = Backlog(), ProcessWaits(), Meanwhile()
        self._states.clear()

    def note_serving(self) -> None:
        """Note that the program has calls or runs a server, so that only those are uploaded.

        A report still shows the whole of a script that does not wait for connections, and of a test suite.
        """
        self.is_counted = False
        if not self._has_report() or (self.waits_for_connections and not self._start.is_test_suite):
            self.close()

    def add(
        self, profiles: Iterable[ProcessProfile], pid: int, has_cpu_time: bool, packages: tuple[str, ...] = ()
    ) -> None:
        """Add profiles of the process ``pid``. Unless ``has_cpu_time``, its CPU profile contains wall time."""
        for profile in profiles if self.is_open else ():
            name, add = profile.schema.name, self._costs.add
            if name == schemas.WALL.name and pid == self.pid:
                self._serving.add(profile)
            for (stack, labels), values in profile.samples.items():
                if name == schemas.CPU.name and has_cpu_time:
                    add(stack, backlog.CPU, values[0])
                    self._descendants_cpu_ns += values[0] * (pid != self.pid)
                elif name == schemas.WALL.name and pid == self.pid and MAIN_THREAD in labels:
                    add(stack, backlog.WALL, values[0])
                elif name == schemas.RUN_PATH.name and pid == self.pid:
                    self._path[stack] += values[0]
                elif name in _STATE_PROFILES and (stack in self._states or len(self._states) < _MAX_STATES):
                    self._states[stack] += values[0]
                elif name == schemas.TIMELINE.name:
                    self._add_to_timeline(slot_labels(labels), stack, values[0], pid == self.pid, packages)
                elif name in backlog.OPERATION_COLUMNS:
                    self._costs.add_operations(profile.schema, stack, values)

    def sample_subprocesses(self, profiled: Container[int], now_ns: int) -> None:
        """Sample the descendants that are not profiled, if that is due. They stand for the time since the last one."""
        if now_ns < self._subprocesses_at_ns + self.subprocess_pause_ns:
            return
        for executable in unprofiled_executables(self.pid, profiled):
            for slot, wall_ns in slots_before(now_ns, now_ns - self._subprocesses_at_ns):
                self._meanwhile.add_subprocess(slot, executable, wall_ns)
        self._subprocesses_at_ns = now_ns

    def profiles(
        self, ending: Ending, last_stack: Stack, interpreter_exit: InterpreterExit, children_cpu_ns: int
    ) -> SamplesBySchema:
        """Return all profiles of the run, which has ended at ``last_stack``.

        ``children_cpu_ns`` is the kernel's figure for the descendants that the first process has waited for.
        """
        labels, totals = (("task", self._start.name), schemas.RUN_KIND), CallTotals()
        duration_ns = interpreter_exit.end_ns - self._start.start_ns
        totals.add(labels, [duration_ns])
        if ending.is_failed_run:
            totals.add_failure(labels, duration_ns, ending.exception or ending.failure(last_stack))
        # Without a path, as in the fallback, the main thread's own samples remain.
        path = self._process_waits.divided(self._path or self._costs.column(backlog.WALL))
        self._costs.reassign(backlog.WALL, path, min(path.total(), duration_ns - interpreter_exit.wall_ns))
        wall = self._costs.column(backlog.WALL)
        self._add_unsampled_work(interpreter_exit, children_cpu_ns - self._start.children_cpu_ns)
        values = [1, duration_ns, self._costs.total(backlog.CPU), self._costs.total(backlog.QUERIES), self.peak_bytes]
        leaves = {stack[:1] for stack in wall}
        states = {state: wall_ns for state, wall_ns in self._states.items() if state[1:] in leaves}
        return totals.drain() | {
            schemas.THREAD_STATES: {
                (state, labels): [wall_ns] for state, wall_ns in (states | _exit_states(interpreter_exit)).items()
            },
            schemas.CALL_BACKLOG: self._costs.labelled(labels),
            schemas.CALL_MEANWHILE: {(stack, labels): [ns] for stack, ns in self._meanwhile.stacks(wall).items()},
            schemas.RUNS: {(((ending.name, "", 0),), labels): values},
        }

    def _add_to_timeline(
        self, labels: SlotLabels, stack: Stack, wall_ns: int, is_first_process: bool, packages: tuple[str, ...]
    ) -> None:
        self._meanwhile.add(labels, stack, wall_ns, is_first_process, packages)
        if labels.strand is Strand.MAIN_THREAD:
            self._process_waits.add(labels.slot, stack, wall_ns, is_first_process)

    def _add_unsampled_work(self, interpreter_exit: InterpreterExit, children_cpu_ns: int) -> None:
        """Add what the kernel has measured where no sampler runs."""
        self._costs.add((schemas.INTERPRETER_EXIT,), backlog.WALL, interpreter_exit.wall_ns)
        if self._costs.total(backlog.CPU):  # or else only wall time is measured
            self._costs.add((schemas.INTERPRETER_EXIT,), backlog.CPU, interpreter_exit.cpu_ns)
            self._costs.add((schemas.SUBPROCESSES,), backlog.CPU, max(children_cpu_ns - self._descendants_cpu_ns, 0))


def _exit_states(interpreter_exit: InterpreterExit) -> dict[Stack, int]:
    """Divide the exit's wall time as samples would, so that waiting for a core is not taken for its own waiting."""
    runnable_ns = min(interpreter_exit.cpu_ns + max(interpreter_exit.queued_ns, 0), interpreter_exit.wall_ns)
    times = {RUNNABLE: runnable_ns, OTHER: interpreter_exit.wall_ns - runnable_ns}
    return {((state, "", 0), schemas.INTERPRETER_EXIT): wall_ns for state, wall_ns in times.items() if wall_ns}
