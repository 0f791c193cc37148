"""Tracks the greenlets of gevent and eventlet, whose stacks are in no thread while they wait.

Wake-ups between greenlets are not followed. ``greenlet.settrace`` costs a call per switch, and shows only that the hub
resumed a greenlet, not why. Guessing the cause would give a timer's wait to whichever greenlet ran last.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from contextvars import Context
from typing import Any, Protocol
from weakref import WeakSet

from phlareweb.agent.calls import current_call, running_call
from phlareweb.agent.errors import suppress_own
from phlareweb.agent.labels import NO_LABELS, current
from phlareweb.agent.names import public_name
from phlareweb.agent.stack_links import task_link
from phlareweb.agent.wrapping import wrap


class GreenletWatcher(Protocol):
    """Samples suspended greenlets, and follows the path of each call among them."""

    #: Returns a link to the caller's stack for a new greenlet, or None outside calls and runs.
    capture_greenlet_link: Callable[[], object]

    def watch_greenlets(self, main_context: Context, /) -> None:
        """Note that the calling thread switches greenlets, given the context of its main one."""


class Greenlets:
    """The greenlets that have been spawned, and the main greenlet of each thread that has a hub."""

    def __init__(self) -> None:
        self.known: WeakSet[Any] = WeakSet()
        # The set's own callback is Python code, which would lose an exception that arrives meanwhile.
        vars(self.known)["_remove"] = vars(self.known)["data"].discard
        self._watcher: GreenletWatcher | None = None
        self._hub_id = 0  #: of the latest spawn

    def hook_gevent(self, gevent: Any) -> None:
        """Use the callback that gevent provides. A program that spawns nothing still waits in its hub."""
        gevent.Greenlet.add_spawn_callback(self._add)
        self.hook_hub(gevent.hub.Hub)

    def hook_eventlet(self, greenthread: Any) -> None:
        """Wrap the two functions through which eventlet creates all its greenlets."""
        wrap(greenthread.GreenThread, "__init__", after=lambda _result, greenlet: self._add(greenlet))
        wrap(greenthread, "_spawn_n", after=lambda timer_and_greenlet: self._add(timer_and_greenlet[1]))

    def hook_hub(self, hub_class: Any) -> None:
        """Add each thread that creates a hub."""
        wrap(hub_class, "__init__", after=lambda _result: self.add_thread())

    def restart(self, watcher: GreenletWatcher) -> None:
        """Report to the newly started ``watcher``, which knows no threads yet."""
        self._watcher, self._hub_id = watcher, 0
        if self.known:
            self.add_thread()

    def add_thread(self) -> None:
        """Add the main greenlet of the calling thread."""
        main = sys.modules["greenlet"].getcurrent()
        while main.parent is not None:
            main = main.parent
        if main.gr_context is None:
            main.gr_context = Context()
        self.known.add(main)
        if self._watcher is not None:
            self._watcher.watch_greenlets(main.gr_context)

    def _add(self, greenlet: Any) -> None:
        """Label a new greenlet with its name, and make it a part of the call or run that spawns it."""
        with suppress_own(Exception):
            self.known.add(greenlet)
            if id(greenlet.parent) != self._hub_id:
                self._hub_id = id(greenlet.parent)
                self.add_thread()
            if greenlet.gr_context is not None:
                return
            # Unlike a task, a greenlet inherits no variable. Those of the program must stay unset.
            context, labels = Context(), NO_LABELS
            if self._watcher is not None and (link := self._watcher.capture_greenlet_link() or task_link.get()):
                context.run(task_link.set, link)
                if (call := running_call()) is not None:
                    context.run(current_call.set, call)
                    labels = current.get()
            context.run(current.set, labels.for_task(_name_of(greenlet)))
            greenlet.gr_context = context


def _name_of(greenlet: Any) -> str:
    """Return a greenlet's name without reading its ``name`` property, which would assign a number as a side effect."""
    return public_name(str(vars(greenlet)["name"])) if "name" in vars(greenlet) else "Greenlet-_"
