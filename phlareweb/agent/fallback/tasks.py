"""Measures the wall time of suspended asyncio tasks and greenlets, which are in no thread's stack."""

from __future__ import annotations

import gc
from _thread import get_native_id
from collections import defaultdict, deque
from collections.abc import Iterator
from contextlib import suppress
from contextvars import Context
from types import AsyncGeneratorType, CoroutineType, FrameType, FunctionType, GeneratorType
from typing import Any

from phlareweb.agent.delivery.profiles import Samples, Stack
from phlareweb.agent.errors import suppress_own
from phlareweb.agent.extension import IS_FREE_THREADED
from phlareweb.agent.fallback.calls import WorkLabels, work_labels
from phlareweb.agent.fallback.links import linked_task_stack
from phlareweb.agent.greenlets import Greenlets
from phlareweb.agent.labels import suspended_task_name
from phlareweb.agent.loops import RunningLoops
from phlareweb.agent.schemas import add_sample
from phlareweb.agent.stacks import cut, frame_of, stack_of
from phlareweb.agent.waits import wait_rank

#: One sample walks at most about this many tasks, and these represent the others.
_MAX_TASKS = 50


class TaskSampler:
    """The tasks of one process. Implements :class:`phlareweb.agent.loops.LoopWatcher`."""

    def __init__(self, loops: RunningLoops, greenlets: Greenlets) -> None:
        self._loops, self._greenlets = loops, greenlets.known
        self._by_thread: dict[int, Any] = {}  #: the running loops
        self._requested: set[int] = set()  #: the threads whose loop has yet to take its sample
        self._samples: deque[tuple[Stack, WorkLabels, int, int]] = deque()
        self._rounds = 0

    def watch_loop(self, _is_in_callback: bool, /) -> None:
        self._by_thread[get_native_id()] = self._loops.asyncio._get_running_loop()

    def unwatch_loop(self, thread: int, /) -> None:
        self._by_thread.pop(thread, None)
        self._requested.discard(thread)

    def running_labels(self, thread: int, unlabelled: WorkLabels) -> WorkLabels | None:
        """Return the labels of the task that a thread is running, or None if the thread does not switch tasks."""
        if (loop := self._by_thread.get(thread)) is None:
            return unlabelled if self._greenlets else None  # the context of a running greenlet cannot be read
        task = self._loops.asyncio.tasks.current_task(loop)
        return unlabelled if task is None else work_labels(_context_of(task), unlabelled.defaults)

    def sample(self, elapsed_ns: int) -> None:
        """Sample the greenlets, and have each loop sample its own tasks."""
        self._rounds += 1
        for thread, loop in self._by_thread.copy().items():
            if thread not in self._requested:
                self._requested.add(thread)
                with suppress(RuntimeError):  # the loop is closed
                    loop.call_soon_threadsafe(self._sample_loop, elapsed_ns, context=Context())
        with suppress(RuntimeError, ValueError):  # the program has spawned or resumed a greenlet meanwhile
            greenlets, step = self._subset([] if IS_FREE_THREADED else list(self._greenlets))
            for greenlet in greenlets:
                if stack := stack_of(greenlet.gr_frame):
                    self._samples.append(
                        (stack, work_labels(greenlet.gr_context or Context()), elapsed_ns * step, step)
                    )

    def drain(self) -> Samples:
        """Return the wall-time samples since the last call."""
        samples: Samples = {}
        for _ in range(len(self._samples)):
            stack, labels, wall_ns, count = self._samples.popleft()
            add_sample(samples, (stack, labels.pairs), wall_ns, count)
            if labels.call:
                labels.call.stack = stack
        return samples

    def _sample_loop(self, elapsed_ns: int) -> None:
        self._requested.discard(get_native_id())
        with suppress_own(Exception):  # the loop would log it; other libraries register their own kinds of tasks
            tasks, step = self._subset(list(self._loops.asyncio.tasks.all_tasks()))
            by_call: defaultdict[object, list[tuple[int, Stack, WorkLabels]]] = defaultdict(list)
            for task in tasks:
                labels = work_labels(context := _context_of(task))
                stack = cut([frame_of(frame) for frame in _awaiting_frames(task.get_coro())][::-1])
                stack = linked_task_stack(stack, context, labels.call)
                if not labels.call and (labels.block.is_task_name or not labels.block.pairs):
                    name = suspended_task_name(task.get_name(), dict(labels.block.pairs).get("task", ""))
                    labels = WorkLabels((("task", name),), span=labels.span)
                # A call counts once: for its worker thread if it has one, or else for the tasks that the others await.
                if stack and not (labels.call and labels.call.workers):
                    by_call[labels.call or task].append((wait_rank(stack, self._waits_for_tasks(task)), stack, labels))
            for ranked in by_call.values():
                best = max(rank for rank, _, _ in ranked)
                chosen = [(stack, labels) for rank, stack, labels in ranked if rank == best]
                self._samples.extend([(*sample, elapsed_ns * step // len(chosen), step) for sample in chosen])

    def _waits_for_tasks(self, task: Any) -> bool:
        """Return whether a task awaits another task, or the result of ``gather`` or ``shield``."""
        future: Any = getattr(task, "_fut_waiter", None)
        if type(future) is not self._loops.asyncio.Future:
            return isinstance(future, self._loops.asyncio.Future)
        callbacks = (callback for callback, _ in future._callbacks or () if type(callback) is FunctionType)
        return any(callback.__qualname__.startswith("shield.") for callback in callbacks)

    def _subset(self, tasks: list[Any]) -> tuple[list[Any], int]:
        step = len(tasks) // _MAX_TASKS + 1
        return tasks[self._rounds % step :: step], step


def _context_of(task: Any) -> Context:
    # Python 3.11 has no Task.get_context.
    return next((referent for referent in gc.get_referents(task) if type(referent) is Context), None) or Context()


def _awaiting_frames(awaited: Any) -> Iterator[FrameType]:
    """Yield the frames of a suspended chain of coroutines and asynchronous generators, the outermost first."""
    while True:
        if type(awaited).__name__ in ("async_generator_asend", "async_generator_athrow", "anext_awaitable"):
            awaited = gc.get_referents(awaited)[0]
        elif type(awaited) is CoroutineType and awaited.cr_frame:
            yield awaited.cr_frame
            awaited = awaited.cr_await
        elif type(awaited) is AsyncGeneratorType and awaited.ag_frame:
            yield awaited.ag_frame
            awaited = awaited.ag_await
        elif type(awaited) is GeneratorType:  # it may step a coroutine in a local variable, as greenback's does
            stepped = (one for one in gc.get_referents(awaited) if type(one) is CoroutineType and one.cr_await)
            awaited = awaited.gi_yieldfrom or next(stepped, None)
        else:
            return
