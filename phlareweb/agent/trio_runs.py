"""Lets the C extension sample the tasks of Trio, and follow their wake-ups like those of asyncio."""

from __future__ import annotations

import sys
from collections.abc import Callable
from threading import get_native_id
from typing import Any, NamedTuple

from phlareweb.agent import _native
from phlareweb.agent.wrapping import wrap


class _WatchedRun(NamedTuple):
    """Keeps alive what the extension borrows."""

    runner: Any
    tasks: set[Any]
    outer_wait: object


class TrioRuns:
    """The calls of ``trio.run`` that have not returned."""

    def __init__(self, stall_poll_ns: int, watch_tasks: Callable[[], None]) -> None:
        self._stall_poll_ns, self._watch_tasks = stall_poll_ns, watch_tasks
        self._by_thread: dict[int, _WatchedRun] = {}

    def hook(self, module: Any) -> None:
        """Hook the module with Trio's scheduler. Its instruments do not say which task has woken another."""
        for owner, name in (
            (module.Runner, "reschedule"),
            (module.Runner, "task_exited"),
            (module.Task, "_attempt_delivery_of_any_pending_cancel"),
        ):
            setattr(owner, name, _native.observe_wakeups(getattr(owner, name), name))
        wrap(module.Runner, "close", after=self._end)
        wrap(module.Runner, "init", before=self._watch)
        wrap(module, "setup_runner", after=self._begin)

    def _begin(self, runner: Any) -> None:
        """A thread has one watched loop. Inside that of asyncio, Trio's run is one long callback."""
        if (asyncio := sys.modules.get("_asyncio")) is None or asyncio._get_running_loop() is None:
            self._by_thread[get_native_id()] = _WatchedRun(runner, runner.tasks, _native.begin_task_wait())

    def _watch(self, runner: Any) -> None:
        """This runs in the first task. The thread has started that task before it counts as a loop, like asyncio's."""
        if (run := self._by_thread.get(get_native_id())) is not None and run.runner is runner:
            _native.watch_loop(runner, None, run.tasks, self._stall_poll_ns, True)
            self._watch_tasks()

    def _end(self, _result: None, runner: Any) -> None:
        if (run := self._by_thread.get(thread := get_native_id())) is None or run.runner is not runner:
            return
        _native.unwatch_loop(thread)
        del self._by_thread[thread]
        _native.end_task_wait(run.outer_wait)
        if runner.init_task is not None:
            _native.join_context(runner.init_task.context)
