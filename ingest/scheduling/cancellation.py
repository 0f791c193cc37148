"""Cooperative cancellation of reads whose client is no longer waiting.

The caller installs a callback that returns whether the result is still needed. Long operations call the callback
between steps. Reads without a callback, such as those of compaction, are never cancelled.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar

from ingest.scheduling.errors import QueryCancelledError


def _always() -> bool:
    return True


_is_wanted: ContextVar[Callable[[], bool]] = ContextVar("is_wanted", default=_always)


@contextmanager
def reading_while(is_wanted: Callable[[], bool]) -> Iterator[None]:
    """Make this thread's reads raise QueryCancelledError soon after ``is_wanted`` returns False.

    The conditions of enclosing ``with`` blocks still apply.
    """
    outer = _is_wanted.get()
    token = _is_wanted.set(is_wanted if outer is _always else lambda: outer() and is_wanted())
    try:
        yield
    finally:
        _is_wanted.reset(token)


class CancellationCheck:
    """Rate-limits a cancellation callback, because each check is a network request."""

    def __init__(self, poll: Callable[[], bool], pause_seconds: float, now_seconds: Callable[[], float]) -> None:
        """The first check happens after ``pause_seconds``; until then the query counts as not cancelled."""
        self._poll = poll
        self._pause_seconds = pause_seconds
        self._now_seconds = now_seconds
        self._next_poll_seconds = now_seconds() + pause_seconds
        self._is_wanted = True

    def __call__(self) -> bool:
        """Return whether the result was still needed at the last check."""
        now_seconds = self._now_seconds()
        if self._is_wanted and now_seconds >= self._next_poll_seconds:
            self._next_poll_seconds = now_seconds + self._pause_seconds
            self._is_wanted = self._poll()
        return self._is_wanted


def is_cancelled() -> bool:
    """Return whether the current query was cancelled."""
    return not _is_wanted.get()()


def check_wanted() -> None:
    """Raise QueryCancelledError if the current query was cancelled. Call this between blocks and row groups."""
    if is_cancelled():
        raise QueryCancelledError("The client cancelled the query.")
