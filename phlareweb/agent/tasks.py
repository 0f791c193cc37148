"""Labels asyncio tasks with their names."""

from __future__ import annotations

import gc
import sys
from contextvars import Context
from typing import Any

from phlareweb.agent.errors import suppress_own
from phlareweb.agent.labels import NO_LABELS, ActiveLabels, current
from phlareweb.agent.loops import RunningLoops
from phlareweb.agent.names import public_name
from phlareweb.agent.wrapping import wrap


class TaskNames:
    """Stores the name of each task in its context."""

    def __init__(self, loops: RunningLoops) -> None:
        self._loops = loops

    def hook_asyncio(self, asyncio: Any) -> None:
        """Wrap asyncio's task creation to store each task's name in its context, where the sampler can read it."""
        for owner in (asyncio.tasks, asyncio.BaseEventLoop, asyncio.TaskGroup):
            wrap(owner, "create_task", only_with="name", assigns=(current, _labels_for_task))
            if self._loops.need_discovery:
                wrap(owner, "create_task", before=self._loops.discover)
        asyncio.create_task = asyncio.tasks.create_task


def _labels_for_task(*, name: object) -> ActiveLabels:
    return current.get().for_task(public_name(name)) if type(name) is str else current.get()


def follow_rename(task: Any) -> None:
    """Store the new name of an asyncio task in its context."""
    context = next(
        referent for referent in gc.get_referents(task) if type(referent) is Context
    )  # 3.11 has no Task.get_context
    labels = context.get(current, NO_LABELS)
    if (renamed := labels.for_task(public_name(task.get_name()))) is labels:
        return
    asyncio = sys.modules["asyncio"]
    if asyncio._get_running_loop() is not None and asyncio.current_task() is task:
        current.set(renamed)
    else:
        with suppress_own(RuntimeError):  # the context is entered in another thread
            context.run(current.set, renamed)
