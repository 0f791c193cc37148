"""Tells a server that has had no call from a job that merely has a port open, as for its metrics.

A server gives its main thread to the wait for connections. A job leaves that to another thread or task, if any.
"""

from __future__ import annotations

import re
from functools import lru_cache

from phlareweb.agent.delivery.profiles import ProcessProfile, Stack
from phlareweb.agent.schemas import CHILD_TASK
from phlareweb.common.profiles.call_sites import is_own_file

MAIN_THREAD = ("thread", "MainThread")
#: Tasks are sampled more rarely than threads, so their time can arrive with a later profile.
_MAX_TASK_LAG_NS = 3_000_000_000
#: What Python and its server libraries call the function that waits for connections until it is stopped.
_SERVING_FUNCTION = re.compile(
    r"(?:.*\.)?_?(?:(?:sock_)?accept|(?:worker_)?serve|serve_forever|run_app|main_?[lL]oop|wait_for_termination)"
    r"|(?:.*\.)?Server\.(?:run|wait_closed)"
)


@lru_cache(maxsize=1024)
def is_serving(stack: Stack) -> bool:
    """Return whether a stack of the main thread, or of its main task, is in a server's loop."""
    if CHILD_TASK in stack:
        return False
    functions = {function for function, file, _ in stack if not is_own_file(file)}
    names = {function.rpartition(".")[2] for function in functions}
    runs_forever = "run_forever" in names and "run_until_complete" not in names
    return runs_forever or any(map(_SERVING_FUNCTION.fullmatch, functions))


@lru_cache(maxsize=1024)
def _runs_main_task(stack: Stack) -> bool:
    return any(file.endswith("/asyncio/runners.py") or name.endswith(".run_until_complete") for name, file, _ in stack)


class ServingTime:
    """The time that the main thread of a program's first process has spent in a server's loop."""

    def __init__(self, start_ns: int) -> None:
        self._start_ns, self._serving_ns = start_ns, 0
        self._task_lag_ns = 0  #: the time of other threads' loops for which no task's sample has arrived yet
        #: Whether that was most of its life, or most of its latest profile. A start and a stop may both be slow.
        self.is_prevailing = False

    def add(self, wall: ProcessProfile) -> None:
        """Add a profile of ``schemas.WALL``."""
        thread_ns = task_ns = main_loop_ns = other_loops_ns = 0
        for (stack, labels), (wall_ns, *_) in wall.samples.items():
            if MAIN_THREAD in labels:
                thread_ns += wall_ns * is_serving(stack)
                main_loop_ns += wall_ns * _runs_main_task(stack)
            elif "thread" in dict(labels):
                other_loops_ns += wall_ns * _runs_main_task(stack)
            else:
                task_ns += wall_ns * is_serving(stack)
        # A suspended task has no thread. It is the main thread's, unless the loop of another thread may be running it.
        surplus_ns = task_ns - other_loops_ns - self._task_lag_ns
        self._task_lag_ns = min(max(-surplus_ns, 0), _MAX_TASK_LAG_NS)
        added_ns = max(thread_ns, min(main_loop_ns, surplus_ns))
        self._serving_ns += added_ns
        self.is_prevailing = (
            2 * added_ns > wall.end_ns - wall.start_ns or 2 * self._serving_ns > wall.end_ns - self._start_ns
        )
