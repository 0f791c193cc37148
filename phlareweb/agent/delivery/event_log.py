"""The event log of one profiled process, as the uploader reads it."""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from enum import Enum, auto

from phlareweb.agent.decoding.aggregator import EventAggregator
from phlareweb.agent.decoding.budget import SamplingPlan, StackBudget
from phlareweb.agent.decoding.dumps import HOLDS_GIL, TASKS_FOLLOW, DumpPart
from phlareweb.agent.decoding.events import DUMP_THREAD
from phlareweb.agent.decoding.ring import CallSlot, RingReader
from phlareweb.agent.delivery.dumps import ProcessDump
from phlareweb.agent.delivery.endings import LastStacks
from phlareweb.agent.delivery.profiles import ProcessProfile, Stack
from phlareweb.agent.delivery.protocol import SamplingSettings
from phlareweb.agent.delivery.running_calls import RunningCall

#: Events are decoded in batches of this size, or when they are needed. Small batches find the processor's caches cold.
_BATCH_BYTES = 128 * 1024


class DumpProgress(Enum):
    """How much of a requested dump the process has logged."""

    NOTHING = auto()
    NEEDS_HELD_GIL = auto()  #: the threads; the tasks need the GIL, which one of them may never release
    NEEDS_TASKS = auto()
    COMPLETE = auto()


class EventLog:
    """No method raises, because one damaged log must not end the uploads of the other processes.

    A damaged log is no longer read. Its process notices that, and starts a new one.
    """

    def __init__(
        self,
        descriptor: int,
        settings: SamplingSettings,
        notice: Callable[[str], None],
        budget: StackBudget,
    ) -> None:
        """Map the log, and close ``descriptor``."""
        self._aggregator, self._notice = EventAggregator(settings, os.urandom, budget), notice
        self._ring: RingReader | None = None
        self._undecoded = bytearray()
        self._sampler_cpu_ns = 0  #: already taken
        self._slots: list[CallSlot] = []  #: as of the last :meth:`running_calls`
        with self._guard():
            self._ring = RingReader(descriptor)
        os.close(descriptor)

    @property
    def fatal_signal(self) -> int:
        """The signal with which the process has crashed, or 0."""
        return 0 if self._ring is None else self._ring.fatal_signal

    def set_in_run(self, is_in_run: bool, has_report: bool = False) -> None:
        """Say whether a run collects the process's samples and needs their timeline, and a report their expressions."""
        self._aggregator.is_in_run, self._aggregator.has_report = is_in_run, has_report

    def acknowledge_crash(self) -> None:
        """See :meth:`RingReader.acknowledge_crash`."""
        if self._ring is not None:
            self._ring.acknowledge_crash()

    def set_server(self, is_server: bool) -> None:
        """See :meth:`RingReader.set_server`."""
        if self._ring is not None:
            self._ring.set_server(is_server)

    def running_calls(self) -> dict[int, RunningCall]:
        """Return the calls that are running, by id."""
        self._slots = [] if self._ring is None else self._ring.running_calls()
        self.read(min_bytes=1)
        calls: dict[int, RunningCall] = {}
        with self._guard():
            calls |= self._aggregator.running_calls(self._slots)
        return calls

    def enable_routine_dumps(self) -> None:
        """See :meth:`RingReader.enable_routine_dumps`."""
        if self._ring is not None:
            self._ring.enable_routine_dumps()

    def request_dump(self, request: int) -> None:
        """See :meth:`RingReader.request_dump`."""
        if self._ring is not None:
            self._ring.request_dump(request)

    def dump_progress(self, request: int) -> DumpProgress:
        """Read the log, and return how far the dump with this number is."""
        self.read(min_bytes=1)
        threads, tasks = self._parts_of(request)
        if threads is None:
            return DumpProgress.NOTHING
        if tasks is not None or not threads.end.detail & TASKS_FOLLOW:
            return DumpProgress.COMPLETE
        is_gil_held = any(event.kind == DUMP_THREAD and event.detail & HOLDS_GIL for event in threads.items)
        is_stuck = is_gil_held and not self._aggregator.dumps.is_receiving_tasks
        return DumpProgress.NEEDS_HELD_GIL if is_stuck else DumpProgress.NEEDS_TASKS

    def requested_dump(self, request: int) -> ProcessDump | None:
        """Return the dump for a request number, possibly without tasks. None until its threads are logged."""
        threads, tasks = self._parts_of(request)
        self._aggregator.dumps.threads = self._aggregator.dumps.tasks = None
        slots = [] if self._ring is None else self._ring.running_calls()
        self.read(min_bytes=1)
        missing = "Suspended tasks are not shown, because a thread did not release the GIL in time."
        return None if threads is None else self._build_dump(threads, tasks, slots, missing)

    def recent_threads(self, since_ns: int) -> ProcessDump | None:
        """Return the threads of the last routine dump, unless it is older. Call :meth:`running_calls` first."""
        routine = self._aggregator.dumps.routine_threads
        is_recent = routine and routine[-1].end.value >= since_ns
        return self._build_dump(routine[-1], None, self._slots, "Tasks are left out.") if is_recent else None

    def last_routine_dump(self, traceback: Stack = ()) -> ProcessDump | None:
        """See :meth:`DumpLog.before_interruption`. Call :meth:`running_calls` first."""
        parts = self._aggregator.dumps.before_interruption(traceback)
        missing = "Suspended tasks were not recorded: there were too many, or a thread did not release the GIL."
        return None if parts is None else self._build_dump(*parts, self._slots, missing)

    def last_stacks(self, running: Mapping[int, RunningCall]) -> LastStacks:
        """Return where each thread was last seen. Call this after :meth:`drain_last`."""
        try:
            return self._aggregator.last_stacks(running)
        except (LookupError, TypeError):  # the log is damaged
            return LastStacks()

    def read(self, min_bytes: int = _BATCH_BYTES) -> None:
        """Take the new events, which makes room for more. Decode them once there are ``min_bytes``."""
        if self._ring is not None:
            with self._guard():
                self._undecoded += self._ring.read()
                if len(self._undecoded) >= min_bytes:
                    batch, self._undecoded = self._undecoded, bytearray()
                    self._aggregator.feed(bytes(batch))
                if self._ring.lost_events:
                    self._notice("some samples or calls were dropped: the uploader process could not keep up")
                if self._ring.has_phase_lock_on_one_core:
                    self._notice(
                        "the program has one core, and a fixed schedule or a crowded core keeps its work in phase with "
                        "the kernel's tick, so short bursts may be on the wrong lines: allow it a second core"
                    )

    def set_plan(self, plan: SamplingPlan | None) -> None:
        """Set the sampling periods of the process. None restores the full rate."""
        if self._ring is not None:
            with self._guard():
                handlers = self._aggregator.set_plan(plan)
                if plan is None:
                    self._ring.clear_plan()
                else:
                    self._ring.write_plan(plan.other_cpu_period_ns, handlers)

    def drain_sampler_cpu_ns(self) -> int:
        """Return the CPU time of the profiler's threads since the last call."""
        taken_ns = self._sampler_cpu_ns
        if self._ring is not None:
            self._sampler_cpu_ns = self._ring.sampler_cpu_ns
        return self._sampler_cpu_ns - taken_ns

    def drain(self, is_flush: bool) -> list[ProcessProfile]:
        """Return the profiles since the last call. Unless ``is_flush``, the last few seconds may follow later."""
        self.read(min_bytes=1)
        profiles = []
        with self._guard():
            if is_flush:
                self._aggregator.flush()
            profiles += self._aggregator.drain()
        return profiles

    def drain_last(self, upload_seconds: int, failures: Mapping[int, Stack] | None = None) -> list[ProcessProfile]:
        """Return the remaining profiles of a log that is no longer written.

        For a process that has ended, pass the failures of the calls that :meth:`running_calls` has just returned. All
        those calls are then counted.
        """
        if failures is None:
            self.running_calls()
        profiles = []
        with self._guard():
            self._aggregator.finish(time.monotonic_ns(), self._slots, failures)
            profiles += self._aggregator.drain(min_lifetime_ns=upload_seconds * 10**9)
        return profiles

    def _parts_of(self, request: int) -> tuple[DumpPart | None, DumpPart | None]:
        threads, tasks = self._aggregator.dumps.threads, self._aggregator.dumps.tasks
        return (
            threads if threads is not None and threads.end.reference == request else None,
            tasks if tasks is not None and tasks.end.reference == request else None,
        )

    def _build_dump(
        self, threads: DumpPart, tasks: DumpPart | None, slots: list[CallSlot], note_without_tasks: str
    ) -> ProcessDump | None:
        with suppress(LookupError, TypeError, ValueError):  # the log is damaged
            dump = self._aggregator.build_dump(threads, tasks, slots)
            lacks_tasks = tasks is None and threads.end.detail & TASKS_FOLLOW
            return dump._replace(notes=[*dump.notes, note_without_tasks]) if lacks_tasks else dump
        return None

    @contextmanager
    def _guard(self) -> Iterator[None]:
        try:
            yield
        except Exception as error:
            self._ring, self._slots = None, []
            self._notice(f"some samples were dropped: {type(error).__name__}: {error}")
