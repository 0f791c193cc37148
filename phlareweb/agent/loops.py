"""Tracks the running asyncio event loops, including uvloop's."""

from __future__ import annotations

import sys
from contextlib import suppress
from functools import wraps
from threading import get_native_id
from typing import Any

from phlareweb.agent.sampler import StackSampler


class RunningLoops:
    """The event loop of each thread that runs one. The sampler watches these threads for stalls."""

    def __init__(self) -> None:
        self._asyncio: Any = None
        self._sampler: StackSampler | None = None
        self._by_thread: dict[int, Any] = {}
        #: Whether loops can start unnoticed, because uvloop was imported first and calls the unwrapped function.
        self.need_discovery = False

    def __bool__(self) -> bool:
        return bool(self._by_thread)

    def hook_asyncio(self, asyncio: Any) -> None:
        """Wrap the function that every implementation of a loop calls when it starts and stops running."""
        set_running_loop = asyncio.events._set_running_loop

        @wraps(set_running_loop)
        def _set_running_loop(loop: Any, /) -> None:
            set_running_loop(loop)
            with suppress(Exception):
                if loop is None:
                    self._remove(get_native_id())
                else:
                    self._add(loop, is_in_callback=False)

        self._asyncio, self.need_discovery = asyncio, "uvloop" in sys.modules
        asyncio._set_running_loop = asyncio.events._set_running_loop = _set_running_loop

    def restart(self, sampler: StackSampler) -> None:
        """Forget all loops, because a parent's loops do not run in its fork. ``sampler`` has just been started."""
        self._sampler, self._by_thread = sampler, {}
        self.discover()

    def discover(self) -> None:
        """Add the loop whose callback is running in the calling thread, if its start went unnoticed."""
        loop = self._asyncio._get_running_loop() if self._asyncio else None
        if loop is not None and self._by_thread.get(get_native_id()) is not loop:
            self._add(loop, is_in_callback=True)

    def running(self) -> list[Any]:
        """Return the loops that are running, and remove those whose end went unnoticed."""
        loops = self._by_thread.copy()
        for thread, loop in loops.items():
            if self.need_discovery and not loop.is_running() and self._by_thread.get(thread) is loop:
                self._remove(thread)
        return list(loops.values())

    def _add(self, loop: Any, is_in_callback: bool) -> None:
        if self._sampler is not None:
            self._by_thread[get_native_id()] = loop
            self._sampler.watch_loop(is_in_callback)

    def _remove(self, thread: int) -> None:
        if self._sampler is not None and self._by_thread.pop(thread, None) is not None:
            self._sampler.unwatch_loop(thread)
