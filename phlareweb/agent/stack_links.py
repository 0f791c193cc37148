"""Continues the stacks of a call's child tasks and pool jobs in the stack that started them.

A *link* is a recorder's reference to that stack. It applies only while its call is the innermost running one, so a task
that outlives its request, or that begins a call of its own, has its own stack again. A script's run has links too.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from contextvars import ContextVar
from functools import partial
from typing import Any

from phlareweb.agent.calls import running_call
from phlareweb.agent.stand_ins import CallableStandIn
from phlareweb.agent.wrapping import wrap

#: Links are nested at most this deeply, or tasks that start their successors would have endless stacks.
#: ``native/tasks.c`` has the same value.
MAX_LINK_DEPTH = 8
#: The function in which an eager task starts, on top of its parent's frames.
TASK_STARTER = "create_task_wrapper"

#: The link of the current asyncio task.
task_link: ContextVar[object] = ContextVar("phlare_task_link", default=None)


class StackLinks:
    """The hooks that create links. They do nothing until a recorder has started."""

    def __init__(self) -> None:
        #: See the attributes of ``Recorder`` with the same names.
        self.capture_link: Callable[[], object] = lambda: None
        self.run_linked: Callable[..., Any] = lambda _link, function, /: function()
        self.is_in_run: Callable[[], bool] = lambda: False

    def hook_loop(self, loop_class: Any) -> None:
        """Wrap the method that ``gather``, ``TaskGroup``, ``wait_for`` and AnyIO all use to start a task."""
        tasks = sys.modules["asyncio.tasks"]
        # Before Python 3.12, `current_task` is Python code around this lookup.
        current_task = tasks._current_tasks.get if sys.version_info < (3, 12) else tasks.current_task

        def link_task(loop: Any) -> object:
            # A task that no task starts, as in `asyncio.run` or `async_to_sync`, continues the thread that waits.
            return None if current_task(loop) is None else self.capture_link() or task_link.get()

        wrap(loop_class, "create_task", assigns=(task_link, link_task))

    def link_in_run(self) -> object:
        """Return a link to the current stack if it works for a run, or else None."""
        return self.capture_link() if self.is_in_run() else None

    def job_of_run(self, link: object, function: Callable[..., Any]) -> Callable[..., Any]:
        """Return ``function`` as a part of the run, given a result of :meth:`link_in_run`."""
        return function if link is None else CallableStandIn(function, partial(self.run_linked, link, function))

    def job(self, function: Callable[..., Any]) -> Callable[..., Any]:
        """Return ``function`` as a part of the current call or run, for another thread to run on behalf of this stack.

        Outside both, it is returned as it is.
        """
        if (call := running_call()) is None:
            return self.job_of_run(self.link_in_run(), function)
        link = self.capture_link()
        run = partial(call.run, function) if link is None else partial(self.run_linked, link, call.run, function)
        return CallableStandIn(function, run)
