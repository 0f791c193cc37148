"""Sends progress reports to the client while its query reads many blocks."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar


class Progress:
    """Counts the blocks that a query has read. Progress reports are throttled, because each report sends a message."""

    def __init__(
        self, report: Callable[[int, int], None], pause_seconds: float, now_seconds: Callable[[], float]
    ) -> None:
        """Create a counter that calls ``report`` with the number of blocks read so far and the total number of blocks.

        ``report`` is called at most once every ``pause_seconds``, and not at all during the first ``pause_seconds``.
        """
        self._report = report
        self._pause_seconds = pause_seconds
        self._now_seconds = now_seconds
        self._report_at_seconds = now_seconds() + pause_seconds
        self._read = self._blocks = 0

    def begin(self, blocks: int) -> None:
        """Reset the count at the start of a read. A query may perform several reads, for example one per tenant."""
        self._read, self._blocks = 0, blocks

    def add(self, blocks: int) -> None:
        """Add to the number of blocks that were read."""
        self._read += blocks
        now_seconds = self._now_seconds()
        if now_seconds >= self._report_at_seconds:
            self._report_at_seconds = now_seconds + self._pause_seconds
            self._report(self._read, self._blocks)


NO_PROGRESS = Progress(lambda read, blocks: None, 0, lambda: 0)
_progress: ContextVar[Progress] = ContextVar("progress", default=NO_PROGRESS)


@contextmanager
def reporting_progress(progress: Progress) -> Iterator[None]:
    """Make ``progress`` the current progress counter within the ``with`` block."""
    token = _progress.set(progress)
    try:
        yield
    finally:
        _progress.reset(token)


def current() -> Progress:
    """Return the progress counter of the current query, or a no-op counter if there is none."""
    return _progress.get()
