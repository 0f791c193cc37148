"""Tracks the running asyncio event loops, including uvloop's."""

from __future__ import annotations

import sys
from threading import get_native_id
from typing import Any, Protocol

from phlareweb.agent.wrapping import wrap


class LoopWatcher(Protocol):
    """Samples the stalls of event loops."""

    def watch_loop(self, is_in_callback: bool, /) -> None:
        """Watch the calling thread's loop. The caller is one of its callbacks, or else the loop is about to start."""

    def unwatch_loop(self, thread: int, /) -> None:
        """Stop watching a thread whose loop has stopped."""


class RunningLoops:
    """Tracks which event loop runs in which thread. The sampler watches these threads for stalls."""

    def __init__(self) -> None:
        self.asyncio: Any = None
        self._sampler: LoopWatcher | None = None
        self._by_thread: dict[int, Any] = {}
        #: Whether loops can start unnoticed, because uvloop was imported first and calls the unwrapped function.
        self.need_discovery = False

    def hook_asyncio(self, asyncio: Any) -> None:
        """Wrap the asyncio function that every event loop implementation calls when a loop starts or stops running."""

        def note_loop(_result: None, loop: Any) -> None:
            if loop is None:
                self._remove(get_native_id())
            elif self._by_thread.get(get_native_id()) is not loop:  # nest_asyncio runs a loop inside itself
                self._add(loop, is_in_callback=False)

        self.asyncio, self.need_discovery = asyncio, "uvloop" in sys.modules
        wrap(asyncio.events, "_set_running_loop", after=note_loop)
        asyncio._set_running_loop = asyncio.events._set_running_loop

    def restart(self, sampler: LoopWatcher) -> None:
        """Reset the tracker for the newly started ``sampler``.

        All known loops are forgotten, because a parent's loops do not run in a forked child.
        """
        self._sampler, self._by_thread = sampler, {}
        self.discover()

    def discover(self) -> None:
        """Add the calling thread's running loop, in case the loop started before the hook was installed."""
        loop = self.asyncio._get_running_loop() if self.asyncio else None
        if loop is not None and self._by_thread.get(get_native_id()) is not loop:
            self._add(loop, is_in_callback=True)

    def _add(self, loop: Any, is_in_callback: bool) -> None:
        if self._sampler is not None:
            self._by_thread[get_native_id()] = loop
            self._sampler.watch_loop(is_in_callback)

    def _remove(self, thread: int) -> None:
        if self._sampler is not None and self._by_thread.pop(thread, None) is not None:
            self._sampler.unwatch_loop(thread)
