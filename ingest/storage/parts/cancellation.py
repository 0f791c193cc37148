"""Ends a reading whose answer nobody waits for any more.

Whoever reads for somebody says how to find out that the answer is still wanted; whatever takes long looks between two
steps. What is read for nobody in particular, as compaction does, goes on.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar


class QueryCancelledError(Exception):
    """Nobody waits for the answer."""


def _always() -> bool:
    return True


_is_wanted: ContextVar[Callable[[], bool]] = ContextVar("is_wanted", default=_always)


@contextmanager
def reading_while(is_wanted: Callable[[], bool]) -> Iterator[None]:
    """Let reading by this thread end with Abandoned soon after ``is_wanted`` returns False."""
    token = _is_wanted.set(is_wanted)
    try:
        yield
    finally:
        _is_wanted.reset(token)


class CancellationCheck:
    """Finds out now and then whether an answer is still wanted, for each look is a question to another machine."""

    def __init__(self, look: Callable[[], bool], pause_seconds: float, now_seconds: Callable[[], float]) -> None:
        """The answer is wanted when this is made, so the first look comes after the first pause."""
        self._look = look
        self._pause_seconds = pause_seconds
        self._now_seconds = now_seconds
        self._look_at_seconds = now_seconds() + pause_seconds
        self._is_wanted = True

    def __call__(self) -> bool:
        """Return whether it was wanted at the last look."""
        now_seconds = self._now_seconds()
        if self._is_wanted and now_seconds >= self._look_at_seconds:
            self._look_at_seconds = now_seconds + self._pause_seconds
            self._is_wanted = self._look()
        return self._is_wanted


def check_wanted() -> None:
    """Raise QueryCancelledError if nobody waits for what is being read. Call it between blocks and between
    row groups.
    """
    if not _is_wanted.get()():
        raise QueryCancelledError
