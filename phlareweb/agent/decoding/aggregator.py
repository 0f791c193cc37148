"""Builds the profiles of one process from its events."""

from __future__ import annotations

from collections import Counter, defaultdict, deque
from collections.abc import Callable, Container, Mapping, Sequence

from phlareweb.agent import schemas
from phlareweb.agent.decoding import events
from phlareweb.agent.decoding.attribution import CallerFinder, CpuAttribution, PossibleCaller
from phlareweb.agent.decoding.budget import NO_HANDLER, HandlerPlan, SamplingPlan, StackBudget
from phlareweb.agent.decoding.call_ledger import CallLedger, CallName
from phlareweb.agent.decoding.dumps import DumpLog, DumpPart, build_dump
from phlareweb.agent.decoding.events import (
    CALL_ID,
    COUNT,
    LABELS,
    REFERENCE,
    VALUE,
    EventDecoder,
    Interval,
    SamplerEvent,
)
from phlareweb.agent.decoding.expressions import add_expressions
from phlareweb.agent.decoding.heap import SampledHeap
from phlareweb.agent.decoding.latest_stacks import LatestStacks
from phlareweb.agent.decoding.ring import CallSlot
from phlareweb.agent.decoding.run_path import RunPath
from phlareweb.agent.decoding.sample_labels import SampleLabeller
from phlareweb.agent.decoding.stalls import StallDetector
from phlareweb.agent.decoding.symbols import HashedStack
from phlareweb.agent.decoding.thread_states import activity_of, state_stack
from phlareweb.agent.decoding.wall_time import most_specific
from phlareweb.agent.delivery.accumulator import add_samples
from phlareweb.agent.delivery.dumps import ProcessDump
from phlareweb.agent.delivery.endings import LastStacks
from phlareweb.agent.delivery.profiles import LabelPairs, ProcessProfile, Stack
from phlareweb.agent.delivery.protocol import SamplingSettings
from phlareweb.agent.delivery.running_calls import RunningCall
from phlareweb.agent.delivery.timeline import Strand, label_pairs, slots_before
from phlareweb.agent.delivery.truncation import fitting
from phlareweb.agent.queries import operation_samples, outcome_samples
from phlareweb.agent.schemas import SampleKey, SamplesBySchema, add_sample
from phlareweb.agent.stacks import cut, job_frames

#: A request gets its route only after its first samples. An interval therefore waits until its calls have ended, but
#: for at most this many further intervals.
MAX_WAITING_INTERVALS = 4
_MAX_STACKS_BESIDE_PATH = 10_000
#: Kinds of events whose order relative to another kind matters.
_INTERLEAVED_WITH = {events.CALLER: events.NATIVE, events.SHRINK: events.ALLOCATION}


class EventAggregator:
    """Takes the bytes of an event log, and returns profiles with monotonic times."""

    def __init__(self, settings: SamplingSettings, random_bytes: Callable[[int], bytes], budget: StackBudget) -> None:
        """The workers of a service share ``budget``."""
        self.is_in_run = False  #: a run collects this process's samples
        self.has_report = False  #: `phlare run` will show or save that run
        self.dumps = DumpLog()
        self._budget = budget
        self._settings, self._decoder = settings, EventDecoder(settings.has_free_text)
        self._definitions = self._decoder.definitions
        self._calls = CallLedger(self._definitions, random_bytes, budget)
        self._labeller = SampleLabeller(self._definitions, self._calls)
        self._callers, self._cpu = CallerFinder(), CpuAttribution(self._labeller.thread_names, settings.cpu_period_ns)
        self._stalls, self._heap = StallDetector(settings.stall_ns), SampledHeap()
        self._waiting: deque[tuple[Interval, set[int]]] = deque()  #: with the calls that each leaves unfinished
        self._profiles: SamplesBySchema = defaultdict(dict)
        self._with_tasks: set[CallName] = set()  #: the handlers whose tasks have been sampled
        self._latest, self._run_path = LatestStacks(), RunPath()
        self._has_calls = False
        self._beside_path: Counter[Stack] = (
            Counter()
        )  #: the main thread's wall time that the run's path has lost to calls
        self._first_ns = self._start_ns = self._end_ns = 0

    def feed(self, log: bytes) -> None:
        """Add the next part of the log. Raises ValueError if it is damaged."""
        for interval in self._decoder.decode(log):
            self._waiting.append((interval, self._calls.preview(interval)))
            while len(self._waiting) > MAX_WAITING_INTERVALS or (
                self._waiting and self._calls.knows(self._waiting[0][1])
            ):
                self._add_next_interval()
        self.dumps.add(self._decoder.dump_events)
        self._decoder.dump_events.clear()

    def build_dump(self, threads: DumpPart, tasks: DumpPart | None, slots: Sequence[CallSlot]) -> ProcessDump:
        """See :func:`build_dump`."""
        return build_dump(threads, tasks, self._definitions, slots)

    def flush(self) -> None:
        """Stop waiting for the names of running calls, and for samples of the CPU time that has none."""
        while self._waiting:
            self._add_next_interval()
        self._settle_cpu_time(is_last=True)
        self._settle_meters(due=None)

    def set_plan(self, plan: SamplingPlan | None) -> dict[int, HandlerPlan]:
        """See :meth:`CallLedger.set_plan`."""
        return self._calls.set_plan(plan)

    def running_calls(self, slots: Sequence[CallSlot]) -> dict[int, RunningCall]:
        """Return the calls of the slots that will be counted, by id. Read the slots before feeding the log."""
        ids = {slot.call for slot in slots}
        self._latest.retain(ids)
        for interval in (*[waiting for waiting, _ in self._waiting], self._decoder.current) if ids else ():
            self._latest.add(interval.events, ids)
        stacks: dict[int, Stack] = {}
        # Samples name only the innermost call, which has the highest id. The enclosing calls are at the same stack.
        for slot in sorted(slots, reverse=True):
            if stack := stacks.get(slot.call) or self._latest.of(slot.call):
                stacks[slot.call] = stack
                stacks.setdefault(slot.parent, stack)
        return {
            slot.call: RunningCall(labels, slot.start_ns, stacks.get(slot.call, (schemas.NOT_SAMPLED,)))
            for slot in slots
            if (labels := self._definitions.get(slot.labels))
        }

    def finish(self, now_ns: int, slots: Sequence[CallSlot] = (), failures: Mapping[int, Stack] | None = None) -> None:
        """Add the events after the last interval, which a process leaves if it is killed or calls exec.

        ``slots`` has the calls that were still running. If ``failures`` is given, the process has ended: they are then
        counted, and those that it lists have failed.
        """
        interval = self._decoder.current
        _estimate_cpu_times(interval)
        if failures is not None:
            interval.calls |= _ends_of(slots, now_ns)
            interval.failures |= failures
        if interval.events or interval.calls or interval.queries:
            previous_ns = self._waiting[-1][0].end_ns if self._waiting else self._end_ns
            interval.end_ns = min(now_ns, previous_ns + 10**9)
            self._waiting.append((interval, self._calls.preview(interval)))
        self.flush()
        self._profiles[schemas.RUN_PATH] = self._run_path.samples()
        add_samples(self._profiles[schemas.RUN_PATH], {(stack, ()): [ns] for stack, ns in self._beside_path.items()})
        self._calls.report_inherited({slot.call for slot in slots})

    def last_stacks(self, running: Mapping[int, RunningCall]) -> LastStacks:
        """Return where each thread was last seen. Call this after :meth:`finish`, when all threads have names."""

        def key(event: SamplerEvent) -> SampleKey:
            return event.stack or (schemas.NO_PYTHON_FRAME,), running[
                event.call
            ].labels if event.call in running else ()

        names, crash = self._labeller.thread_names, self._decoder.crash
        threads = []
        for event in sorted(self._decoder.last_wall_samples, key=lambda event: names.get(event.thread) != "MainThread"):
            stack, labels = key(event)
            threads.append((stack, (*labels, ("thread", names.get(event.thread, "unnamed")))))
        return LastStacks(threads, None if crash is None else key(crash))

    def drain(self, min_lifetime_ns: int = 0) -> list[ProcessProfile]:
        """Return the profiles since the last call.

        A short program has freed its data when it exits. If the log is shorter than ``min_lifetime_ns``, the peak is
        therefore reported as the memory in use.
        """
        # The server divides CPU time by calls, so the time of a call must not wait for a later upload.
        self._settle_meters(due=self._calls.counted)
        residual = self._calls.settle_wall_time(self._profiles[schemas.WALL], self._end_ns - self._start_ns)
        self._profiles[schemas.WALL_RESIDUAL] = residual
        profiles, self._profiles = self._profiles, defaultdict(dict)
        profiles |= self._calls.drain()
        profiles[schemas.STALLS] = self._stalls.drain()
        profiles[schemas.CPU._replace(period=self._settings.cpu_period_ns)] = profiles.pop(schemas.CPU, {})
        if self._settings.has_memory:
            peak = self._heap.peak()
            profiles[schemas.IN_USE] = peak if self._end_ns - self._first_ns < min_lifetime_ns else self._heap.in_use()
            profiles[schemas.PEAK] = {key: values[:1] for key, values in peak.items()}
        start_ns, self._start_ns = self._start_ns, self._end_ns
        return [
            ProcessProfile(schema, start_ns, self._end_ns, samples)
            for schema, samples in profiles.items()
            if samples or schema.is_gauge or (residual and schema == schemas.WALL)
        ]

    def _add_next_interval(self) -> None:
        interval, unfinished = self._waiting.popleft()
        if not self._first_ns:  # a log begins with the end of an empty interval
            self._first_ns = self._start_ns = interval.end_ns
        self._end_ns = max(self._end_ns, interval.end_ns)
        self._calls.open_interval(interval, unfinished, [later for later, _ in self._waiting])
        if unfinished:
            self._latest.add(interval.events, unfinished)
        by_kind: defaultdict[int, list[SamplerEvent]] = defaultdict(list)
        for event in interval.events:
            by_kind[_INTERLEAVED_WITH.get(event.kind, event.kind)].append(event)
        for event in by_kind[events.THREAD_NAME]:
            self._labeller.name_thread(event.thread, event.name)
        self._add_cpu_samples(by_kind[events.CPU])
        self._add_native_samples(by_kind[events.NATIVE])
        self._add_wall_samples([event for event in by_kind[events.WALL] + by_kind[events.TASK] if event.value])
        self._add_path_steps(interval, [event.thread for event in by_kind[events.CPU_TIME] if event.detail])
        if self.is_in_run:
            self._add_timeline(by_kind[events.WALL] + by_kind[events.TASK], interval.end_ns)
            self._add_time_beside_path(by_kind[events.WALL], interval)
        if self.is_in_run and self.has_report:
            timed = by_kind[events.CPU] + by_kind[events.WALL] + by_kind[events.TASK]
            add_expressions(self._profiles[schemas.EXPRESSIONS], timed)
        self._add_stalls(by_kind[events.STALL])
        self._add_allocations(by_kind[events.ALLOCATION])
        self._add_locks(by_kind[events.LOCK_WAIT] + by_kind[events.LOCK_HOLD])
        self._add_exceptions(by_kind[events.EXCEPTION])
        self._add_queries(interval)
        self._profiles[schemas.IMPORTS] |= interval.imports
        self._calls.close_interval(interval, self._cpu)
        self._add_cpu_times(by_kind[events.CPU_TIME])

    def _add_cpu_samples(self, samples: list[SamplerEvent]) -> None:
        for event in samples:
            stack, labels = self._labeller.key_with_span(event)
            if event.detail:
                stack = (schemas.GARBAGE_COLLECTION, *event.stack)
            key = stack, labels + self._calls.state_of(event.call)
            meter, call = self._calls.meter_of(event.reference), self._calls.meter_of(event.call)
            self._cpu.add_sample(event.thread, key, max(event.weight, 1), meter, call)
            self._calls.add_cpu_sample(event, stack)

    def _add_native_samples(self, samples: list[SamplerEvent]) -> None:
        candidates: list[PossibleCaller] = []
        for event in samples:
            if event.kind == events.CALLER:
                candidates.append(PossibleCaller(self._labeller.key_with_span(event), event.detail, event.value))
            else:
                keys = self._callers.stacks(candidates[len(candidates) - event.value :])
                self._cpu.add_native_sample(event.thread, keys, event.weight)

    def _add_cpu_times(self, times: list[SamplerEvent]) -> None:
        for event in times:
            self._cpu.add_time(event.thread, event.value, has_ended=bool(event.detail))
            self._budget.cpu_ns[NO_HANDLER] += event.value
        self._settle_cpu_time(is_last=False)
        for thread in [event.thread for event in times if event.detail]:
            self._labeller.thread_names.pop(thread, None)
            self._stalls.end_thread(thread)

    def _settle_meters(self, due: Container[LabelPairs] | None) -> None:
        profiles = defaultdict(dict) if self._settings.is_wall_clock else self._profiles
        self._cpu.settle_meters(profiles[schemas.CPU], profiles[schemas.CPU_SURPLUS], self._end_ns, due)

    def _settle_cpu_time(self, is_last: bool) -> None:
        samples = self._cpu.drain(is_last)
        if not self._settings.is_wall_clock:
            for key, values in samples.items():
                add_sample(self._profiles[schemas.CPU], key, *values)

    def _add_wall_samples(self, samples: list[SamplerEvent]) -> None:
        wall, key_of = self._profiles[schemas.WALL], self._labeller.key_with_span
        by_call_and_cycle: defaultdict[tuple[int, int], list[SamplerEvent]] = defaultdict(list)
        name_of = self._calls.name_of
        self._with_tasks.update(
            name_of(sample.call) for sample in samples if sample.call and sample.kind == events.TASK
        )
        for event in samples:
            if self._settings.is_wall_clock and event.kind == events.WALL:
                add_sample(self._profiles[schemas.CPU], key_of(event), event.value, event.weight)
            if (
                event.kind == events.WALL
                and event.detail & events.WAITS_FOR_TASKS
                and name_of(event.call) in self._with_tasks
            ):
                continue  # the tasks' samples cover this time
            if event.kind == events.TASK and event.detail & events.HAS_BUSY_THREAD:
                continue  # that thread's samples do
            if event.call:
                by_call_and_cycle[event.call, event.reference].append(event)
            else:
                add_sample(wall, key_of(event), event.value, event.weight)
                self._profiles[schemas.RUN_STATES].setdefault((state_stack(event), ()), [0])[0] += event.value
        for chosen in map(most_specific, by_call_and_cycle.values()):
            for event in chosen:
                self._calls.add_wall_sample(event, key_of(event), event.value // len(chosen), wall)

    def _add_path_steps(self, interval: Interval, ended_threads: list[int]) -> None:
        of_run = []
        for step in interval.steps:
            if step.call == events.RUN_ID:
                of_run.append(step)
            else:
                self._calls.add_path_step(step, self._labeller.key_with_span)
        self._calls.end_threads(ended_threads)
        self._run_path.add(of_run, interval.path_ends.get(events.RUN_ID), ended_threads)

    def _strand_of(self, event: SamplerEvent) -> Strand:
        if event.kind == events.TASK:
            return Strand.TASK
        return Strand.MAIN_THREAD if self._labeller.thread_names.get(event.thread) == "MainThread" else Strand.THREAD

    def _add_timeline(self, samples: list[SamplerEvent], end_ns: int) -> None:
        timeline = self._profiles[schemas.TIMELINE]
        for event in samples:
            strand, activity = self._strand_of(event), activity_of(event)
            # Repeated samples that the end of the interval has logged belong to no cycle.
            for slot, wall_ns in slots_before(event.reference or end_ns, event.value):
                timeline.setdefault((event.stack, label_pairs(slot, strand, activity)), [0])[0] += wall_ns

    def _add_time_beside_path(self, samples: list[SamplerEvent], interval: Interval) -> None:
        """A run's path is not followed into calls and, unless it is a test suite, not beyond the first."""
        self._has_calls = self._has_calls or bool(interval.calls) or any(event.call for event in samples)
        on_path = {id(step.sample) for step in interval.steps if step.call == events.RUN_ID} if self._has_calls else ()
        for event in samples if self._has_calls else ():
            if self._strand_of(event) is Strand.MAIN_THREAD and id(event) not in on_path:
                stack = event.stack or (schemas.NO_PYTHON_FRAME,)
                self._beside_path[fitting(stack, self._beside_path, _MAX_STACKS_BESIDE_PATH)] += event.value

    def _add_stalls(self, samples: list[SamplerEvent]) -> None:
        for event in samples:
            if event.value:
                key = self._labeller.key_with_span(event)
                self._stalls.add_sample(event.thread, event.reference, key, event.detail, event.value)

    def _add_allocations(self, samples: list[SamplerEvent]) -> None:
        for event in samples:
            if event.kind == events.SHRINK:
                self._heap.shrink(event.reference, event.value, event.weight)
                continue
            key = self._labeller.key(event)
            add_sample(self._profiles[schemas.ALLOCATIONS], key, event.value, event.weight)
            if event.reference:
                self._heap.allocate(event.reference, key, event.value, event.weight)

    def _add_locks(self, samples: list[SamplerEvent]) -> None:
        for event in samples:
            if event.stack:
                _, file, line = event.stack[0]
                lock = f"{file.rpartition('/')[2]}:{line}"
                profile = self._profiles[schemas.LOCK_WAITS if event.kind == events.LOCK_WAIT else schemas.LOCK_HOLDS]
                add_sample(profile, self._labeller.key(event, (("lock", lock),)), event.value, event.weight)

    def _add_exceptions(self, samples: list[SamplerEvent]) -> None:
        for event in samples:
            key = self._labeller.key(event, (("exception", event.name),))
            self._profiles[schemas.EXCEPTIONS].setdefault(key, [0])[0] += event.weight

    def _add_queries(self, interval: Interval) -> None:
        groups: defaultdict[tuple[int, int, int, CallName, int], list[int]] = defaultdict(list)
        name_of, long_calls = self._calls.name_of, self._calls.long_calls()
        for query in interval.queries:
            long_call = query[CALL_ID] if query[CALL_ID] in long_calls else 0
            groups[query[REFERENCE], query[COUNT], query[LABELS], name_of(query[CALL_ID]), long_call].append(
                query[VALUE]
            )
        for (sites, definitions, labels, call, long_call), durations in groups.items():
            outcome, statement = divmod(definitions, 1 << 32)
            stack, awaiting = interval.sites[sites]
            if awaiting:
                stack = cut(job_frames(stack) + awaiting)
            schema, samples = operation_samples(self._definitions[statement], stack, durations)
            pairs = self._labeller.of_work(labels, call)
            if outcome:
                counted = outcome_samples(
                    self._definitions[outcome], self._definitions[statement], pairs, len(durations)
                )
                add_samples(self._profiles[schemas.DESTINATION_OUTCOMES], counted)
            if long_call and self._calls.add_long_operations(long_call, schema, samples):
                pairs += self._calls.state_of(long_call)
            if statement:
                samples = {HashedStack(stack): values for stack, values in samples.items()}
            add_samples(self._profiles[schema], {(stack, pairs): values for stack, values in samples.items()})


def _ends_of(slots: Sequence[CallSlot], now_ns: int) -> dict[int, events.Header]:
    """Return the events that the calls would have logged if they had ended now."""
    ages = {slot.call: max(now_ns - slot.start_ns, 0) for slot in slots}
    nested = Counter({slot.call: slot.nested_ns for slot in slots})
    for slot in slots:
        nested[slot.parent] += ages[slot.call] if slot.labels else 0
    return {
        call: (events.CALL, 0, 0, 0, 0, 0, call, labels, outer_labels, ages[call], 0, min(nested[call], ages[call]))
        for call, labels, outer_labels, *_ in slots
    }


def _estimate_cpu_times(interval: Interval) -> None:
    """Where the clocks were not read after a sample, count the sample's weight as its CPU time."""
    ended_threads = {event.thread for event in interval.events if event.kind == events.CPU_TIME}
    metered_calls = {*interval.calls, *(meter[CALL_ID] for meter in interval.meters)}
    for event in interval.events.copy():
        if event.kind not in (events.CPU, events.NATIVE) or event.thread in ended_threads:
            continue
        if not event.reference:
            interval.events.append(event._replace(kind=events.CPU_TIME, value=event.weight, detail=0))
        elif event.reference not in metered_calls:
            interval.meters.append(event._replace(call=event.reference)[:12])
