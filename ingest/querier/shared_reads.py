"""Lets the queries behind one response read each thing once.

Nothing is shared between two responses, so each still has every write that was acknowledged before its request.
"""

from collections.abc import Callable, Hashable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any

_results: ContextVar[dict[Hashable, Any] | None] = ContextVar("shared_reads", default=None)


@contextmanager
def sharing_reads() -> Iterator[None]:
    """Share the results of :func:`read_once` within the ``with`` block, and with the threads that copy its context."""
    token = _results.set({})
    try:
        yield
    finally:
        _results.reset(token)


def is_sharing_reads() -> bool:
    return _results.get() is not None


def read_once[T](key: Hashable, read: Callable[[], T]) -> T:
    """Return the result of ``read``, or the earlier result for ``key`` while reads are shared."""
    if (results := _results.get()) is None:
        return read()
    if key not in results:
        results[key] = read()
    result: T = results[key]
    return result
