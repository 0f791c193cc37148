"""Suppresses the warning about a fork in a multi-threaded process, if the profiler's threads are its only cause.

Python 3.12 and later count the kernel's threads. The profiler's are safe, because a child resets all that they touch.
"""

from __future__ import annotations

import os
import warnings
from contextlib import suppress


class _ForkWarningMatcher:
    """Stands in for the regular expression of a warning filter, and removes the filter once it has matched."""

    pattern = "is multi-threaded, use of fork"

    def match(self, message: str) -> bool:
        if self.pattern not in message:
            return False
        remove_fork_filter()
        return True


_FILTER = ("ignore", _ForkWarningMatcher(), DeprecationWarning, None, 0)


def add_fork_filter(profiler_threads: int) -> None:
    """Ignore the warning about the coming fork, unless the program itself has several threads."""
    remove_fork_filter()
    with suppress(OSError):
        if os.stat("/proc/self/task").st_nlink - 2 - profiler_threads <= 1:
            warnings.filters.insert(0, _FILTER)  # type: ignore[attr-defined]


def remove_fork_filter() -> None:
    """Undo :func:`add_fork_filter`, if the warning has not done so."""
    with suppress(ValueError):
        warnings.filters.remove(_FILTER)  # type: ignore[attr-defined]
