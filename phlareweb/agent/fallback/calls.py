"""Counts calls and SQL queries without the C extension."""

from __future__ import annotations

import operator
import sys
from collections import deque
from collections.abc import Callable
from contextvars import Context, copy_context
from dataclasses import dataclass, field
from functools import partial
from types import CodeType, FrameType
from typing import Any, NamedTuple
from weakref import ref

from phlareweb.agent import schemas
from phlareweb.agent.calls import current_call, failure_stack, now_ns, running_call
from phlareweb.agent.delivery.accumulator import add_samples
from phlareweb.agent.delivery.call_profiles import CallTotals
from phlareweb.agent.delivery.channel import report_once
from phlareweb.agent.delivery.profiles import LabelPairs, Stack
from phlareweb.agent.errors import is_own_frame
from phlareweb.agent.labels import MAX_CALL_LABEL_SETS, NO_LABELS, ActiveLabels, current, with_defaults
from phlareweb.agent.queries import Operation, awaiting, operation_samples, outcome_samples
from phlareweb.agent.schemas import SamplesBySchema
from phlareweb.agent.spans import NO_SPAN, current_span, span_labels
from phlareweb.agent.stacks import cut, job_frames, stack_of
from phlareweb.agent.template_frames import node_address, renderers

#: The cache of stacks is emptied when it has more entries.
MAX_CACHED_STACKS = 4096
#: The queries of a running call wait this long for its final labels.
_NAMING_NS = 5 * 10**9


@dataclass(slots=True, eq=False)
class CallRecord:
    """The part of a call that the sampler thread may refer to. It keeps none of the program's objects alive."""

    pairs: LabelPairs
    outer_pairs: LabelPairs
    start_ns: int
    has_ended: bool = False
    stack: Stack = (schemas.NOT_SAMPLED,)  #: of its latest wall sample
    workers: list[None] = field(default_factory=list)  #: one item per thread in ``run``; unlike +=, append is atomic


class WorkLabels(NamedTuple):
    """The labels of some work. They are resolved when the profile is built, because a call gets its name late."""

    defaults: LabelPairs
    block: ActiveLabels = NO_LABELS
    call: CallRecord | None = None
    span: bytes = NO_SPAN

    @property
    def pairs(self) -> LabelPairs:
        """All labels. Those of a block take precedence over those of a call, which replace a task's name."""
        of_call = with_defaults(self.call.pairs, self.call.outer_pairs) if self.call else ()
        of_block = () if of_call and self.block.is_task_name else self.block.pairs
        return with_defaults(of_call + of_block, self.defaults + span_labels(self.span))


def work_labels(context: Context, defaults: LabelPairs = ()) -> WorkLabels:
    """Return the labels of the work in ``context``."""
    call = context.get(current_call)
    record = call.record if isinstance(call, PythonCall) and not call.record.has_ended else None
    return WorkLabels(defaults, context.get(current, NO_LABELS), record, context.get(current_span, NO_SPAN))


class PythonCall:
    """Implements :class:`phlareweb.agent.calls.Call`."""

    def __init__(self, pairs: LabelPairs, counter: CallCounter) -> None:
        self.state: Any = None
        self.status = 0
        self.failure: Stack = ()
        self._counter, self._has_exception = counter, False
        self._discarding: list[Callable[[], object]] = []  #: the steps of `discard`, until the call ends
        self._parent = parent = running_call()
        self.outer_pairs: LabelPairs = with_defaults(parent.pairs, parent.outer_pairs) if parent else ()
        self.record = CallRecord(pairs, self.outer_pairs, now_ns())
        if counter.is_counting:
            # The reference removes an abandoned call. Unlike `__del__`, it runs no code that could lose an exception.
            counter.running[self.record] = ref(self, partial(counter.running.pop, self.record))
        self.resume()

    @property
    def pairs(self) -> LabelPairs:
        return self.record.pairs

    @property
    def has_ended(self) -> bool:
        return self.record.has_ended

    def rename(self, pairs: LabelPairs, /) -> None:
        if not self.has_ended:
            self.record.pairs = pairs

    def fail(self, cause: BaseException | str, /) -> None:
        if not self._has_exception:
            self.failure, self._has_exception = failure_stack(cause), not isinstance(cause, str)

    def suspend(self) -> None:
        if current_call.get() is self:
            current_call.set(self._parent)
            self._counter.on_switch()

    def resume(self) -> None:
        if not self.has_ended:
            current_call.set(self)
            self._counter.on_switch()

    def run(self, function: Callable[..., Any], /, *arguments: Any, **keywords: Any) -> Any:
        call = current_call.get()
        try:
            self.record.workers.append(None)
            self.resume()
            return function(*arguments, **keywords)
        finally:
            current_call.set(call)
            self.record.workers.pop()
            self._counter.on_switch()

    def end(self) -> None:
        self._discarding.clear()
        self.suspend()
        if not self.has_ended:
            self._counter.running.pop(self.record, None)
            self.record.has_ended = True
            self._counter.add_call(self, now_ns() - self.record.start_ns)

    @property
    def discard(self) -> Callable[[object], object]:
        self._discarding[:] = (
            partial(self._counter.running.pop, self.record, None),
            partial(setattr, self.record, "pairs", ()),
            partial(setattr, self.record, "has_ended", True),
            partial(setattr, self, "state", None),
            self._discarding.clear,
        )
        # The first item of this iterator is the list of the steps' results. The weak reference is the unused default.
        return partial(next, map(list, [map(operator.call, self._discarding)]))


class CallCounter:
    """The completed calls and queries of one process. A fork gets a new counter, so it never counts its parent's."""

    def __init__(self, on_switch: Callable[[], None] = lambda: None, is_counting: bool = True) -> None:
        """A thread calls ``on_switch`` after it has entered or left a call."""
        self.on_switch, self.is_counting = on_switch, is_counting
        # `append` and `popleft` are atomic, so threads need no lock.
        self._calls: deque[tuple[LabelPairs, int, Stack, int]] = deque()
        self._queries: deque[tuple[Operation, Stack, WorkLabels, int, str | None]] = deque()
        self.running: dict[CallRecord, object] = {}
        self._names: set[LabelPairs] = set()
        #: The keys are made of addresses. The references to the code objects keep those from being reused.
        self._stacks: dict[tuple[int, ...], tuple[Stack, list[CodeType]]] = {}

    def add_call(self, call: PythonCall, duration_ns: int) -> None:
        """Count a call, unless it has no labels or there are too many different ones."""
        if not (self.is_counting and call.pairs):
            return
        if call.pairs in self._names or len(self._names) < MAX_CALL_LABEL_SETS:
            self._names.add(call.pairs)
            self._calls.append((call.pairs, duration_ns, call.failure, call.status))
        else:
            call.record.pairs = ()
            report_once(f"more than {MAX_CALL_LABEL_SETS} routes and tasks: calls with further names are not counted")

    def running_calls(self) -> list[tuple[LabelPairs, int, Stack]]:
        """Return the fields of each ``RunningCall``."""
        return [(call.pairs, call.start_ns, call.stack) for call in self.running.copy() if call.pairs]

    def call_site(self) -> object:
        """See :attr:`Recorder.call_site`."""
        return self.cached_stack(sys._getframe(1).f_back) if self.is_counting else None

    def count_query(
        self,
        start_ns: int,
        operation: Operation = None,
        suspended: FrameType | None = None,
        outcome: str | None = None,
        /,
    ) -> None:
        """See :attr:`Recorder.count_query`."""
        if not self.is_counting:
            return
        duration_ns, stack = now_ns() - start_ns, self.cached_stack(sys._getframe(1).f_back)
        if isinstance(callers := self.cached_stack(suspended) if suspended else awaiting.get(), tuple):
            stack = cut(job_frames(stack) + callers)
        self._queries.append((operation, stack, work_labels(copy_context()), duration_ns, outcome))

    def drain(self, is_last: bool) -> SamplesBySchema:
        """Return the calls and queries since this method was last called."""
        totals = CallTotals()
        for _ in range(len(self._calls)):
            pairs, duration_ns, failure, status = self._calls.popleft()
            totals.add(pairs, [duration_ns], [status])
            if failure:
                totals.add_failure(pairs, duration_ns, failure, status)
        profiles = totals.drain()
        for _ in range(len(self._queries)):
            operation, stack, labels, duration_ns, outcome = query = self._queries.popleft()
            call = labels.call
            if call and not (is_last or call.has_ended) and now_ns() - call.start_ns < _NAMING_NS:
                self._queries.append(query)
            else:
                schema, samples = operation_samples(operation, stack, [duration_ns])
                pairs = labels._replace(span=NO_SPAN).pairs
                add_samples(
                    profiles.setdefault(schema, {}), {(stack, pairs): values for stack, values in samples.items()}
                )
                if outcome:
                    outcomes = profiles.setdefault(schemas.DESTINATION_OUTCOMES, {})
                    add_samples(outcomes, outcome_samples(outcome, operation, pairs, 1))
        return profiles

    def cached_stack(self, innermost: FrameType | None) -> Stack:
        """Return the stack from a frame of the calling thread outwards, without the hook that asks for it."""
        while innermost is not None and is_own_frame(innermost):
            innermost = innermost.f_back
        addresses: list[int] = []
        codes, frame = [], innermost
        while frame is not None:
            codes.append(code := frame.f_code)
            addresses += id(code), node_address(frame) if id(code) in renderers else frame.f_lasti
            frame = frame.f_back
        if (known := self._stacks.get(key := tuple(addresses))) is None:
            if len(self._stacks) >= MAX_CACHED_STACKS:
                self._stacks = {}
            known = self._stacks[key] = stack_of(innermost), codes
        return known[0]
