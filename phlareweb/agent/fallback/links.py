"""The links of ``stack_links.py`` without the C extension. They apply to suspended tasks and to a pool's threads."""

from __future__ import annotations

import sys
from _thread import get_native_id
from collections.abc import Callable
from contextvars import Context, copy_context
from types import FrameType
from typing import Any, NamedTuple

from phlareweb.agent.delivery.profiles import Stack
from phlareweb.agent.fallback.calls import CallRecord, work_labels
from phlareweb.agent.schemas import CHILD_TASK, WORKER_THREAD
from phlareweb.agent.stack_links import MAX_LINK_DEPTH, task_link
from phlareweb.agent.stacks import cut, job_frames


class _Link(NamedTuple):
    call: CallRecord
    thread: int  #: the kernel's id of the thread that captured it
    stack: Stack
    depth: int


class PythonLinks:
    """The links of one process."""

    def __init__(self, stack_of: Callable[[FrameType | None], Stack]) -> None:
        self._stack_of = stack_of
        self._by_thread: dict[int, _Link] = {}

    def capture(self) -> object:
        """See :attr:`Recorder.capture_link`."""
        context, thread = copy_context(), get_native_id()
        if (call := work_labels(context).call) is None:
            return None
        stack, depth = self._stack_of(sys._getframe(1).f_back), 1
        if (parent := _of_task(context, call)) is not None and parent.thread == thread:
            names = [name for name, _, _ in stack]
            own = stack[: names.index("Handle._run")] if "Handle._run" in names else stack
            stack, depth = cut((*own, CHILD_TASK, *parent.stack)), parent.depth + 1
        elif (parent := self._by_thread.get(thread)) is not None:
            stack, depth = self.of_thread(stack, thread, call), parent.depth + 1
        return _Link(call, thread, stack, depth) if depth <= MAX_LINK_DEPTH else None

    def run(self, link: _Link, function: Callable[..., Any], /, *arguments: Any, **keywords: Any) -> Any:
        """See :attr:`Recorder.run_linked`."""
        if (thread := get_native_id()) != link.thread:  # under gevent, a pool's workers are greenlets of one thread
            self._by_thread[thread] = link
        try:
            return function(*arguments, **keywords)
        finally:
            self._by_thread.pop(thread, None)

    def of_thread(self, stack: Stack, thread: int, call: CallRecord | None) -> Stack:
        """Return the whole stack of a thread that works for ``call``."""
        link = self._by_thread.get(thread)
        return cut((*job_frames(stack), WORKER_THREAD, *link.stack)) if link and link.call is call else stack


def linked_task_stack(stack: Stack, context: Context, call: CallRecord | None) -> Stack:
    """Return the whole stack of a suspended task."""
    link = _of_task(context, call)
    return cut((*stack, CHILD_TASK, *link.stack)) if link and stack else stack


def _of_task(context: Context, call: CallRecord | None) -> _Link | None:
    link = context.get(task_link)
    return link if isinstance(link, _Link) and link.call is call else None
