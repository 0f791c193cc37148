"""Follows each call from its first sample to its end."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Container, Mapping, Sequence
from functools import cache
from operator import itemgetter
from typing import Any

from phlareweb.agent import schemas
from phlareweb.agent.decoding.attribution import CpuAttribution
from phlareweb.agent.decoding.budget import FULL_RATE, HandlerPlan, SamplingPlan, StackBudget
from phlareweb.agent.decoding.estimator import divide
from phlareweb.agent.decoding.events import (
    CALL_ID,
    CALL_LABELS,
    COUNT,
    CPU,
    DETAIL,
    LABELS,
    OUTER_LABELS,
    REFERENCE,
    TASK,
    THREAD,
    VALUE,
    WALL,
    Header,
    Interval,
    PathStep,
    SamplerEvent,
)
from phlareweb.agent.decoding.exemplars import MAX_EXEMPLARS_PER_HANDLER, Exemplar, ExemplarSelector
from phlareweb.agent.decoding.paths import PathKey, PathSamples, PathTree, add_path_sample
from phlareweb.agent.decoding.thread_states import state_stack
from phlareweb.agent.decoding.wall_time import WallAttribution
from phlareweb.agent.delivery import backlog
from phlareweb.agent.delivery.accumulator import add_samples
from phlareweb.agent.delivery.backlog import Backlog
from phlareweb.agent.delivery.call_profiles import CallTotals
from phlareweb.agent.delivery.profiles import LabelPairs, ProfileSchema, Samples, Stack
from phlareweb.agent.delivery.truncation import fitting
from phlareweb.agent.labels import with_defaults
from phlareweb.agent.schemas import STILL_RUNNING, SampleKey, SamplesBySchema, add_sample
from phlareweb.agent.spans import NO_SPAN

#: The definitions of a call's own labels and of its enclosing calls' labels.
CallName = tuple[int, int]
_NO_NAME = (0, 0)
#: A call that no event has mentioned for this many intervals is assumed to be abandoned.
_MAX_SILENT_INTERVALS = 600
_MAX_STACKS_PER_CALL = 500
_MAX_CPU_STACKS = 10_000
#: The usual largest weight of a sample at the default rate, by its kind.
_FULL_RATE_WEIGHTS_NS = {CPU: 16_000_000, WALL: 150_000_000, TASK: 250_000_000}
#: The groups of the samples on a path: taken while the call's end was in sight, or before.
_HELD, _REPORTED = range(2)

_name_of = itemgetter(CALL_LABELS, OUTER_LABELS)
_handler_of = itemgetter(CALL_LABELS)
_status_of = itemgetter(LABELS)
_group_of = itemgetter(CALL_LABELS, OUTER_LABELS, THREAD, DETAIL)
_meter_of = itemgetter(THREAD, CALL_ID, COUNT)
_call_of, _duration_of, _cpu_of, _nested_of = map(itemgetter, (CALL_ID, VALUE, COUNT, REFERENCE))


class _CallNames(dict[int, CallName]):
    def __missing__(self, _call: int) -> CallName:
        return _NO_NAME


class _SampledCall:
    def __init__(self) -> None:
        self.stacks: dict[Stack, list[int]] = {}  #: the weights of wall and CPU samples
        #: The wall samples that wait for the call's duration. They are guessed, until the call's end shows its path.
        self.held: PathSamples = {}
        self.reported_ns = 0  #: wall time that did not wait
        self.tree: PathTree | None = None
        self.span = NO_SPAN
        self.is_interleaved = False  #: its meter and its samples disagreed

    def add(self, stack: Stack, span: bytes, wall_ns: int, cpu_ns: int) -> None:
        weights = self.stacks.setdefault(fitting(stack, self.stacks, _MAX_STACKS_PER_CALL), [0, 0])
        weights[0] += wall_ns
        weights[1] += cpu_ns
        self.span = max(self.span, span)


class _LongCall:
    """What has been reported of a call under the label ``STILL_RUNNING``."""

    def __init__(self) -> None:
        self.backlog = Backlog()
        self.cpu_weights: Counter[Stack] = Counter()
        self.cpu_ns = 0

    def samples(self, labels: LabelPairs) -> Samples:
        weights = self.cpu_weights or {(schemas.NOT_SAMPLED,): 1}
        for stack, cpu_ns in zip(weights, divide(self.cpu_ns, list(weights.values())), strict=True):
            self.backlog.add(stack, backlog.CPU, cpu_ns)
        return self.backlog.labelled(labels)


class CallLedger:
    """Builds the profiles of calls, and knows the labels that each call ends with.

    :meth:`preview` gets each interval as soon as it is decoded. Later, each interval is added in three steps:
    :meth:`open_interval`, its samples, and :meth:`close_interval`.

    The work of a call whose end is not in sight gets the label ``STILL_RUNNING``, which keeps it out of the means of
    finished calls. It is reported again as ``CALL_BACKLOG`` when the call is counted.
    """

    def __init__(
        self,
        definitions: Mapping[int, Any],
        random_bytes: Callable[[int], bytes],
        budget: StackBudget,
    ) -> None:
        #: Returns all labels of a call, given its name.
        self.labels_of: Callable[[CallName], LabelPairs] = cache(
            lambda name: with_defaults(definitions[name[0]], definitions[name[1]])
        )
        self._definitions, self._budget = definitions, budget
        self._handler_ids: set[int] = set()  #: the definitions that calls have had as their labels
        self._plans: dict[int, HandlerPlan] = {}
        self._ended: dict[int, Header] = {}  #: in the intervals that are yet to be added
        #: The calls that are being reported before their end, with the interval of their latest event.
        self._running: dict[int, int] = {}
        self._names = _CallNames()  #: of the ended and the running calls
        #: Returns the name that a call ends with, as far as it is known. Not a method, because it runs for each event.
        self.name_of: Callable[[int], CallName] = self._names.__getitem__
        self._sampled: defaultdict[int, _SampledCall] = defaultdict(_SampledCall)
        self._metered_ns: dict[int, int] = {}
        self._long: defaultdict[int, _LongCall] = defaultdict(_LongCall)
        self._backlog: Samples = {}
        self._states: Samples = {}
        self._intervals = 0
        self._totals, self._wall, self._exemplars = (
            CallTotals(),
            WallAttribution(),
            ExemplarSelector(random_bytes),
        )

    def set_plan(self, plan: SamplingPlan | None) -> dict[int, HandlerPlan]:
        """Note that the process follows a plan from now on. Return its handlers' plans by their definitions."""
        handlers, labels = plan.handlers if plan else {}, self._definitions
        self._plans = {own: handlers[labels[own]] for own in self._handler_ids if labels.get(own) in handlers}
        return self._plans

    def preview(self, interval: Interval) -> set[int]:
        """Note the calls that end in an interval. Return the others that it mentions."""
        self._ended.update(interval.calls)
        self._handler_ids.update(map(_handler_of, interval.events), map(_handler_of, interval.calls.values()))
        self._names.update(zip(interval.calls, map(_name_of, interval.calls.values()), strict=True))
        mentioned = {*map(_call_of, interval.events), *map(_call_of, interval.queries), *map(_call_of, interval.meters)}
        return mentioned.difference(interval.calls, [0])

    def knows(self, calls: set[int]) -> bool:
        """Return whether each call has ended, or has already been waited for in vain."""
        return self._names.keys() >= calls

    def open_interval(self, interval: Interval, unfinished: set[int], later: list[Interval]) -> None:
        """Give the calls that are still running their latest name. ``unfinished`` is the result of :meth:`preview`."""
        self._intervals += 1
        if names := {call: self.name_of(call) for call in unfinished if call not in self._ended}:
            for pending in (interval, *later):
                names |= {
                    _call_of(row): _name_of(row)
                    for row in (*pending.queries, *pending.events)
                    if _call_of(row) in names
                }
            self._names.update(names)
            self._running |= dict.fromkeys(names, self._intervals)

    def long_calls(self) -> set[int]:
        """Return the calls whose end is not in sight."""
        return {call for call in self._running if call not in self._ended}

    def state_of(self, call: int) -> LabelPairs:
        """Return ``STILL_RUNNING`` for a call whose end is not in sight, or else no labels."""
        return STILL_RUNNING if call in self._running and call not in self._ended else ()

    def meter_of(self, call: int) -> LabelPairs:
        """Return the labels under which ``CpuAttribution`` gets the time and the samples of a call's meter."""
        return self.labels_of(self.name_of(call)) + self.state_of(call)

    def add_long_operations(self, call: int, schema: ProfileSchema, samples: Mapping[Stack, list[int]]) -> bool:
        """Add queries or outgoing calls to the backlog of a long call. Return False for any other schema."""
        for stack, values in samples.items():
            self._long[call].backlog.add_operations(schema, stack, values)
        return schema.name in backlog.OPERATION_COLUMNS

    def add_cpu_sample(self, event: SamplerEvent, stack: Stack) -> None:
        """Add a CPU sample to its call, if it has one."""
        if self.state_of(event.call):
            weights = self._long[event.call].cpu_weights
            weights[fitting(stack, weights, _MAX_CPU_STACKS)] += event.weight
        if event.call:
            self._sampled[event.call].add(stack, event.span, 0, self._weight_in_call(event, event.weight))
        if event.call != event.reference:
            for call in (event.call, event.reference):
                if call in self._names:
                    self._sampled[call].is_interleaved = True

    def add_wall_sample(self, event: SamplerEvent, key: SampleKey, wall_ns: int, profile: Samples) -> None:
        """Add a sample that is guessed to be on its call's critical path.

        It is held until the call ends. If that is not in sight, or the call is not counted, it goes to ``profile``.
        """
        call, header = self._sampled[event.call], self._ended.get(event.call)
        call.add(key[0], event.span, self._weight_in_call(event, wall_ns), 0)
        if header and header[CALL_LABELS] and not header[DETAIL]:
            add_path_sample(call.held, PathKey(*key, state_stack(event)), [wall_ns, event.weight, 0])
            return
        self._add_state(state_stack(event), event.call, wall_ns)
        if state := self.state_of(event.call):
            self._long[event.call].backlog.add(key[0], backlog.WALL, wall_ns)
        add_sample(profile, (key[0], key[1] + state), wall_ns, event.weight)
        call.reported_ns += wall_ns

    def add_path_step(self, step: PathStep, key_of: Callable[[SamplerEvent], SampleKey]) -> None:
        """Add a sample that the call's end may show to be on its critical path."""
        call, sample = self._sampled[step.call], step.sample
        call.tree, call.span = call.tree or PathTree(), max(call.span, sample.span)
        is_reported = bool(self.state_of(step.call))

        def path_key(event: SamplerEvent) -> PathKey:
            key = key_of(event)
            return PathKey(key[0], group=_REPORTED) if is_reported else PathKey(*key, state_stack(event))

        values = [sample.value, sample.weight, self._weight_in_call(sample, sample.value)]
        call.tree.add(step, path_key(sample), values, None if step.blocker is None else path_key(step.blocker))
        if is_reported:
            call.tree.compact()

    def end_threads(self, threads: Sequence[int]) -> None:
        """Note threads that have ended, so that a long call does not retain a sample of each."""
        for call in self._running if threads else ():
            if call in self._sampled and (tree := self._sampled[call].tree) is not None:
                tree.end_threads(threads)

    def _follow_path(self, call: int, last: int) -> None:
        """Replace the guessed wall samples of a call that has ended by those on its critical path, if that is known."""
        sampled, header = self._sampled[call], self._ended[call]
        if sampled.tree is None or not header[CALL_LABELS] or header[DETAIL]:
            return
        samples, has_known_start = sampled.tree.path_to(last)
        if not has_known_start:
            return
        sampled.held = {key: values for key, values in samples.items() if key.group == _HELD}
        for weights in sampled.stacks.values():
            weights[0] = 0
        for key, (_, _, in_call_ns) in samples.items():
            sampled.add(key.stack, NO_SPAN, in_call_ns, 0)
        sampled.stacks = {stack: weights for stack, weights in sampled.stacks.items() if any(weights)}
        if reported := {
            key.stack: values[0] for key, values in samples.items() if key.group == _REPORTED and values[0]
        }:
            guessed = self._long[call].backlog
            guessed.reassign(backlog.WALL, reported, guessed.total(backlog.WALL))

    def _add_state(self, state: Stack, call: int, wall_ns: int) -> None:
        self._states.setdefault((state, self.labels_of(self.name_of(call))), [0])[0] += wall_ns

    def _weight_in_call(self, event: SamplerEvent, weight_ns: int) -> int:
        """A thinned sample represents many calls, but of its own call only the part before it counted as slow."""
        plan = self._plans.get(event.call_labels)
        return min(weight_ns, max(plan.slow_after_ns, _FULL_RATE_WEIGHTS_NS[event.kind])) if plan else weight_ns

    def _plan_of(self, name: CallName) -> HandlerPlan:
        return self._plans.get(name[0], FULL_RATE)

    def _add_metered_times(self, interval: Interval, cpu: CpuAttribution) -> None:
        """Give ``cpu`` the time that each thread used for each handler."""
        times: defaultdict[tuple[int, CallName], list[int]] = defaultdict(list)
        metered_ns, name_of = self._metered_ns, self.name_of
        for thread, call, cpu_ns in map(_meter_of, interval.meters):
            if call in self._running and self.state_of(call):
                cpu.add_metered_time(thread, cpu_ns, self.meter_of(call), self._plan_of(name_of(call)).cpu_period_ns)
                self._long[call].cpu_ns += cpu_ns
                self._budget.cpu_ns[self._definitions[name_of(call)[0]]] += cpu_ns
            else:
                times[thread, name_of(call)].append(cpu_ns)
            metered_ns[call] = metered_ns.get(call, 0) + cpu_ns
        for (thread, name), parts in times.items():
            self._add_cpu_time(cpu, thread, name, sum(parts))

    def _add_cpu_time(self, cpu: CpuAttribution, thread: int, name: CallName, cpu_ns: int) -> None:
        cpu.add_metered_time(thread, cpu_ns, self.labels_of(name), self._plan_of(name).cpu_period_ns)
        self._budget.cpu_ns[self._definitions[name[0]]] += cpu_ns

    def close_interval(self, interval: Interval, cpu: CpuAttribution) -> None:
        """Count the calls that ended in an interval, and give ``cpu`` the metered times."""
        self._add_metered_times(interval, cpu)
        for call in interval.path_ends.keys() & interval.calls.keys():
            self._follow_path(call, interval.path_ends[call])
        groups: defaultdict[tuple[int, ...], list[Header]] = defaultdict(list)
        for header in interval.calls.values():
            groups[_group_of(header)].append(header)
        for (own, outer, thread, is_inherited), headers in groups.items():
            self._add_cpu_time(cpu, thread, (own, outer), sum(map(_cpu_of, headers)))
            if own and not is_inherited:
                self._count((own, outer), headers)
        for call, failure in interval.failures.items():
            if (header := interval.calls[call])[CALL_LABELS] and not header[DETAIL]:
                self._totals.add_failure(
                    self._definitions[header[CALL_LABELS]], header[VALUE], failure, _status_of(header)
                )
                self._exemplars.offer_failed(self._exemplar(header))
        for call in interval.calls.keys() & self._sampled.keys():
            labels, sampled = self.labels_of(self.name_of(call)), self._sampled[call]
            for key, (wall_ns, count, _) in sampled.held.items():
                add_sample(self._wall.sampled[labels], (key.stack, key.labels), wall_ns, count)
                self._add_state(key.state, call, wall_ns)
            if (header := interval.calls[call])[CALL_LABELS] and not header[DETAIL]:
                self._wall.durations[labels] -= sampled.reported_ns
        for call in interval.calls.keys() & self._long.keys():
            if interval.calls[call][CALL_LABELS]:
                self._report_backlog(call)
        silent = [call for call, last in self._running.items() if self._intervals - last > _MAX_SILENT_INTERVALS]
        finished = {*interval.calls, *silent}
        for table in (self._ended, self._running, self._names, self._sampled, self._metered_ns, self._long):
            for call in finished.intersection(table):
                del table[call]

    def report_inherited(self, own_calls: Container[int]) -> None:
        """At the end of a fork, report its work for the calls that its parent counts."""
        for call in [call for call in self._long if call not in own_calls]:
            self._report_backlog(call)

    @property
    def counted(self) -> Container[LabelPairs]:
        """All labels of the calls that were counted since the last :meth:`settle_wall_time`."""
        return self._wall.durations

    def settle_wall_time(self, profile: Samples, elapsed_ns: int) -> Samples:
        """See :meth:`WallAttribution.settle`."""
        return self._wall.settle(profile, elapsed_ns)

    def drain(self) -> SamplesBySchema:
        """Return the profiles of the calls since the last ``drain``."""
        profiles = self._totals.drain()
        profiles[schemas.CALL_BACKLOG], self._backlog = self._backlog, {}
        profiles[schemas.THREAD_STATES], self._states = self._states, {}
        return {**profiles, schemas.CALL_SAMPLES: self._exemplars.drain(profiles[schemas.CALL_DURATIONS])}

    def _report_backlog(self, call: int) -> None:
        add_samples(self._backlog, self._long.pop(call).samples(self.labels_of(self.name_of(call))))

    def _count(self, name: CallName, headers: list[Header]) -> None:
        headers.sort(key=_duration_of)
        durations = list(map(_duration_of, headers))
        self._totals.add(self._definitions[name[0]], durations, map(_status_of, headers))
        self._budget.durations[self._definitions[name[0]]] += durations
        # A nested call has the labels of this one too, and adds its own wall time.
        own_ns = sum(durations) - sum(map(_nested_of, headers))
        self._wall.add_calls(
            self.labels_of(name), len(durations), own_ns, min(durations[0], own_ns), self._plan_of(name).wall_period_ns
        )
        for header in headers[-MAX_EXEMPLARS_PER_HANDLER:]:
            self._exemplars.offer_slow(self._exemplar(header))

    def _exemplar(self, header: Header) -> Exemplar:
        call = self._sampled.get(header[CALL_ID]) or _SampledCall()
        cpu_ns = header[COUNT] + self._metered_ns.get(header[CALL_ID], 0)
        if call.is_interleaved:
            cpu_ns = min(sum(weight for _, weight in call.stacks.values()), header[VALUE])
        trace_id = "" if call.span == NO_SPAN else call.span[:16].hex()
        return Exemplar(self._definitions[header[CALL_LABELS]], header[VALUE], cpu_ns, trace_id, call.stacks)
