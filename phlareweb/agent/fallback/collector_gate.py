"""Keeps the garbage collector, and so the program's finalizers, out of the sampler thread.

Any allocation can start a collection, and the objects of Tk, Qt and sqlite3 must not be finalized in a foreign thread.
The collector is therefore disabled whenever the sampler thread is awake.
"""

from __future__ import annotations

import gc
import os
from collections.abc import Callable
from functools import wraps
from operator import call

_enable, _disable, _isenabled = gc.enable, gc.disable, gc.isenabled


class CollectorGate:
    """Replaces ``gc.enable``, ``gc.disable`` and ``gc.isenabled``, so that the program sees only its own setting."""

    def __init__(self) -> None:
        #: Restore the program's setting, wait, read the setting, disable.
        self._steps: list[Callable[[], object]] = [_enable if _isenabled() else _disable, bool, _isenabled, _disable]
        self._changes = 0
        gc.enable, gc.disable = self._setter(_enable), self._setter(_disable)
        gc.isenabled = wraps(_isenabled)(lambda: self._steps[0] is _enable)
        os.register_at_fork(after_in_child=self.open)

    def close(self) -> None:
        """Disable the collector, when the sampler thread starts."""
        _disable()

    def wait(self, blocking: Callable[[], object]) -> object:
        """Return the result of a built-in function that blocks. The collector can run only until it returns."""
        self._steps[1], changes = blocking, self._changes
        # `map` runs the steps with no bytecode between them, so this thread cannot start a collection that is due.
        _, result, was_enabled, _ = map(call, self._steps)
        if changes == self._changes:  # C code changes the setting without the wrappers
            self._steps[0] = _enable if was_enabled else _disable
        return result

    def open(self) -> None:
        """Restore the program's setting, once the sampler thread has finished."""
        self._steps[0]()

    def _setter(self, original: Callable[[], None]) -> Callable[[], None]:
        @wraps(original)
        def change() -> None:
            self._changes += 1
            self._steps[0] = original
            original()
            self._changes += 1

        return change
