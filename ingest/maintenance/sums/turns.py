"""An update of sums needs as much memory as a compaction job, so within a process they take turns."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

#: A job starts anyway after this long, so that an update that hangs does not stop compaction.
_MAX_WAIT_SECONDS: Final = 60


class CompactionTurns:
    """A lock that jobs share and an update holds alone. Waiting jobs go first."""

    def __init__(self) -> None:
        self._changed = threading.Condition()
        self._jobs = 0
        self._is_updating = False

    @contextmanager
    def job(self) -> Iterator[None]:
        with self._changed:
            self._jobs += 1
            self._changed.wait_for(lambda: not self._is_updating, _MAX_WAIT_SECONDS)
        try:
            yield
        finally:
            with self._changed:
                self._jobs -= 1
                self._changed.notify_all()

    @contextmanager
    def update(self) -> Iterator[None]:
        with self._changed:
            self._changed.wait_for(lambda: not (self._jobs or self._is_updating))
            self._is_updating = True
        try:
            yield
        finally:
            with self._changed:
                self._is_updating = False
                self._changed.notify_all()
