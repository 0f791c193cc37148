"""Measures the wall time of suspended asyncio tasks and greenlets, without the C extension."""

from __future__ import annotations

import gc
import time
from collections.abc import Iterator
from contextvars import Context
from types import FrameType
from typing import Any

from phlareweb.agent.delivery.profiles import Frame, Samples, Stack
from phlareweb.agent.labels import NO_LABELS, current, without_numbers
from phlareweb.agent.loops import RunningLoops
from phlareweb.agent.schemas import MAX_FRAMES, add_sample
from phlareweb.agent.spans import NO_SPAN, current_span, span_labels
from phlareweb.agent.stacks import frame_of, stack_of
from phlareweb.agent.tasks import TaskNames, name_of_greenlet

#: One sample walks at most about this many tasks, and these represent the others.
_MAX_TASKS = 50


class SuspendedTasks:
    """Samples the stacks of suspended tasks, which do not appear in the stack of any thread."""

    def __init__(self, loops: RunningLoops, tasks: TaskNames) -> None:
        self._loops = loops
        self._greenlets = tasks.greenlets
        self._samples: Samples = {}
        self._sampled_at_ns = time.clock_gettime_ns(time.CLOCK_MONOTONIC)
        self._rounds = 0

    @property
    def exist(self) -> bool:
        """Whether the program has an event loop or greenlets."""
        return bool(self._loops or self._greenlets)

    def sample(self) -> None:
        """Record a sample of each suspended task's stack, weighted by the time since the last call."""
        now_ns = time.clock_gettime_ns(time.CLOCK_MONOTONIC)
        elapsed_ns, self._sampled_at_ns = now_ns - self._sampled_at_ns, now_ns
        try:
            loops = self._loops.running()
            tasks = [*self._greenlets, *(task for loop in loops for task in self._loops.asyncio.all_tasks(loop))]
        except RuntimeError:  # another thread changed a set
            return
        step = len(tasks) // _MAX_TASKS + 1
        self._rounds += 1
        for task in tasks[self._rounds % step :: step]:
            stack, context, name = _inspect(task)
            if stack:
                labels = context.get(current, NO_LABELS) if context else NO_LABELS
                pairs = labels.pairs if labels.pairs and not labels.is_task_name else (("task", without_numbers(name)),)
                span = span_labels(context.get(current_span, NO_SPAN) if context else NO_SPAN)
                add_sample(self._samples, (stack, pairs + span), elapsed_ns * step, step)

    def take(self) -> Samples:
        """Return the wall-time samples that were recorded since the last call."""
        samples, self._samples = self._samples, {}
        return samples

    def reset(self) -> None:
        """Discard the parent's samples after a fork."""
        self._samples, self._sampled_at_ns = {}, time.clock_gettime_ns(time.CLOCK_MONOTONIC)


def _inspect(task: Any) -> tuple[Stack, Context | None, str]:
    """Return the stack, context and name of a task or greenlet. The stack is empty unless the task is suspended."""
    if hasattr(task, "gr_frame"):
        try:
            return stack_of(task.gr_frame), task.gr_context, name_of_greenlet(task)
        except ValueError:  # it is running
            return (), None, ""
    frames: list[Frame] = [frame_of(frame) for frame in _awaiting_frames(task.get_coro())]
    # Python 3.11 has no Task.get_context.
    context = next((one for one in gc.get_referents(task) if type(one) is Context), None)
    return tuple(reversed(frames)), context, task.get_name()


def _awaiting_frames(coroutine: Any) -> Iterator[FrameType]:
    """Yield the frames of a suspended chain of coroutines, the outermost first."""
    for _ in range(MAX_FRAMES):
        if not getattr(coroutine, "cr_suspended", False) or (frame := coroutine.cr_frame) is None:
            return
        yield frame
        coroutine = coroutine.cr_await
