"""Measures the tasks of Django's Tasks framework and of its backport. Every backend sends the same two signals."""

from __future__ import annotations

import sys
from types import FrameType
from typing import Any

from phlareweb.agent.calls import running_call
from phlareweb.agent.integrations.jobs import Job, task_labels
from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.wrapping import wrapper


class _DjangoJob(Job):
    """Begins and ends in separate signals. A backend may skip the second one, as after ``KeyboardInterrupt``."""

    __slots__ = ("depth",)

    def __init__(self, profiler: ProcessProfiler, result: Any, depth: int) -> None:
        """``depth`` is that of the stack which has sent the first signal. A task inside this one has a deeper stack."""
        super().__init__(profiler, task_labels(result.task.module_path, result.task.queue_name), _due_time(result))
        self.depth = depth


def _due_time(result: Any) -> float | None:
    """Return the Unix time from which a task has waited. That of a further attempt is not known."""
    if result.enqueued_at is None or len(result.worker_ids) > 1:
        return None
    # Without `USE_TZ`, these are local times.
    return float(max(time.timestamp() for time in (result.enqueued_at, result.task.run_after) if time is not None))


def _stack_depth() -> int:
    frame: FrameType | None = sys._getframe()
    depth = 0
    while frame is not None:
        frame, depth = frame.f_back, depth + 1
    return depth


def _hook_signals(profiler: ProcessProfiler, signals: Any) -> None:
    running: dict[str, _DjangoJob] = {}  # by the id of the task's result

    def current_task_id() -> str | None:
        call = running_call()
        return next((key for key, job in running.copy().items() if call and getattr(job, "call", None) is call), None)

    def on_start(*, task_result: Any) -> None:
        job = _DjangoJob(profiler, task_result, _stack_depth())
        while (outer_id := current_task_id()) is not None and running[outer_id].depth >= job.depth:
            running.pop(outer_id).abort(None)
        if outer_id is None and (call := running_call()) is not None and call.pairs[:1] == job.labels[:1]:
            return  # the backend runs on a queue whose hook has begun the call, such as RQ
        running[task_result.id] = job
        job.enter()

    def on_finish(*, task_result: Any) -> None:
        if (job := running.get(task_result.id)) is None:
            return
        if task_result.status == "FAILED":  # a backend sends this while it handles the exception
            job.call.fail(sys.exception() or "failed")
        job.end()
        del running[task_result.id]

    # Django raises a receiver's exception in the backend, which would fail the task. The wrapper catches our own.
    signals.task_started.connect(wrapper(lambda **_keywords: None, before=on_start), weak=False)
    signals.task_finished.connect(wrapper(lambda **_keywords: None, before=on_finish), weak=False)


HOOKS = {"django.tasks.signals": _hook_signals, "django_tasks.signals": _hook_signals}
