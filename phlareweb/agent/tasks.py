"""Labels asyncio tasks and greenlets with their names."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from contextvars import Context
from functools import wraps
from typing import Any
from weakref import WeakSet

from phlareweb.agent.labels import NO_LABELS, current
from phlareweb.agent.loops import RunningLoops


class TaskNames:
    """Stores the name of each task in its context."""

    def __init__(self, loops: RunningLoops) -> None:
        self._loops = loops
        self.greenlets: WeakSet[Any] = WeakSet()

    def hook_asyncio(self, asyncio: Any) -> None:
        """Wrap asyncio's task creation to store each task's name in its context, where the sampler can read it."""
        asyncio.create_task = asyncio.tasks.create_task = self._naming(asyncio.tasks.create_task)
        for owner in (asyncio.BaseEventLoop, asyncio.TaskGroup):
            owner.create_task = self._naming(owner.create_task)

    def hook_gevent(self, gevent: Any) -> None:
        """Label each new greenlet with its name, using a callback that gevent provides."""

        def on_spawn(greenlet: Any) -> None:
            with suppress(Exception):
                if greenlet.gr_context is None:
                    context = greenlet.gr_context = Context()
                    context.run(current.set, NO_LABELS.for_task(name_of_greenlet(greenlet)))
                self.greenlets.add(greenlet)

        gevent.Greenlet.add_spawn_callback(on_spawn)

    def _naming(self, create_task: Callable[..., Any]) -> Callable[..., Any]:
        @wraps(create_task)
        def create_named_task(*arguments: Any, **keywords: Any) -> Any:
            if self._loops.need_discovery:
                self._loops.discover()
            if not keywords or type(name := keywords.get("name")) is not str:
                return create_task(*arguments, **keywords)
            token = current.set(current.get().for_task(name))
            try:
                return create_task(*arguments, **keywords)
            finally:
                current.reset(token)

        return create_named_task


def name_of_greenlet(greenlet: Any) -> str:
    """Return a greenlet's name without reading its ``name`` property, which would assign a number as a side effect."""
    return str(vars(greenlet).get("name", "Greenlet-_"))
