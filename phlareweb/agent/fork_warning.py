"""Suppresses Python's warning about forking a multi-threaded process, if only the profiler's threads cause it.

Python 3.12 and later count all operating system threads for this warning. Forking is safe with the profiler's threads,
because the child process resets all the state that those threads use.
"""

from __future__ import annotations

import os
import warnings
from contextlib import suppress


class _ForkWarningMatcher:
    """A stand-in for the regular expression of a warning filter. It removes the filter as soon as a warning matches."""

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
    """Remove the filter that :func:`add_fork_filter` added, if the filter is still installed."""
    with suppress(ValueError):
        warnings.filters.remove(_FILTER)  # type: ignore[attr-defined]
