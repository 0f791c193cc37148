"""Combines the labels of a sample's call, block, task and thread."""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from typing import Any

from phlareweb.agent.decoding.call_ledger import CallLedger, CallName
from phlareweb.agent.decoding.events import ENCLOSES_CALL, TASK, SamplerEvent
from phlareweb.agent.delivery.profiles import LabelPairs
from phlareweb.agent.labels import MAX_TASK_NAMES, OTHER_NAME, suspended_task_name, with_defaults, without_numbers
from phlareweb.agent.schemas import NO_PYTHON_FRAME, SampleKey
from phlareweb.agent.spans import span_labels

_UNNAMED_TASK = (("task", "Task-_"),)


class SampleLabeller:
    """Knows the names of the threads of one process."""

    def __init__(self, definitions: Mapping[int, Any], calls: CallLedger) -> None:
        self.thread_names: dict[int, str] = {}
        self._definitions, self._calls = definitions, calls
        self._seen_threads: set[str] = set()
        self._seen_tasks: set[str] = set()
        self._combined = lru_cache(maxsize=4096)(self._combine)

    def name_thread(self, thread: int, name: str) -> None:
        """Name a thread. Later names are those of greenlets that emulate threads, and are ignored."""
        if thread not in self.thread_names:
            self.thread_names[thread] = _label_value(name, self._seen_threads)

    def of_work(self, labels: int, call: CallName) -> LabelPairs:
        """Return the labels of a call and of a block or task. A task's name applies only outside calls."""
        pairs, is_task_name = self._definitions[labels & ~ENCLOSES_CALL] or ((), False)
        of_call = self._calls.labels_of(call)
        if of_call and is_task_name:
            return of_call
        return with_defaults(of_call, pairs) if labels & ENCLOSES_CALL else with_defaults(pairs, of_call)

    def key(self, event: SamplerEvent, more: LabelPairs = ()) -> SampleKey:
        """Return the stack and the labels of a sample."""
        call, stack = self._calls.name_of(event.call), event.stack
        if event.kind != TASK:
            labels = self._combined(
                event.labels, call, self.thread_names.get(event.thread, "unnamed"), stack.is_in_coroutine
            )
        else:
            labels = self._of_suspended_task(event, call)
        return stack or (NO_PYTHON_FRAME,), with_defaults(labels, more) if more else labels

    def key_with_span(self, event: SamplerEvent) -> SampleKey:
        """Return the stack and the labels of a sample, including the ids of its span."""
        return self.key(event, span_labels(event.span) if event.has_span else ())

    def _of_suspended_task(self, event: SamplerEvent, call: CallName) -> LabelPairs:
        """The task's own name shows whether it has one, or has only inherited the one in its context."""
        pairs, is_task_name = self._definitions[event.labels & ~ENCLOSES_CALL] or ((), False)
        if event.name and not event.call and (is_task_name or not pairs):
            name = suspended_task_name(event.name, dict(pairs).get("task", ""))
            named = (("task", _label_value(name, self._seen_tasks)),)
            if named != _UNNAMED_TASK:
                return named
        return self.of_work(event.labels, call) or _UNNAMED_TASK

    def _combine(self, labels: int, call: CallName, thread: str, is_in_coroutine: bool) -> LabelPairs:
        pairs = self.of_work(labels, call) or (_UNNAMED_TASK if is_in_coroutine else ())
        return with_defaults(pairs, (("thread", thread),))


def _label_value(name: str, seen: set[str]) -> str:
    if (value := without_numbers(name)) not in seen and len(seen) >= MAX_TASK_NAMES:
        return OTHER_NAME
    seen.add(value)
    return value
