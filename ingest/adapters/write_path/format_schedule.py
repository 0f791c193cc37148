"""A distributor's view of :mod:`ingest.adapters.catalogue.storage_format`."""

from __future__ import annotations

from typing import Final

from ingest.adapters.catalogue import storage_format
from ingest.adapters.db.polled_cache import PolledCache
from ingest.adapters.redis.redis_copy import RecordsSnapshot, RedisCopy
from ingest.profiles.prepare import NEVER_NS

#: Much shorter than the notice that ``enable_label_sets`` gives.
_POLL_SECONDS: Final = 30.0


class FormatSchedule(PolledCache[int]):
    """Polls the database until the time is set. It never changes afterwards."""

    _known: int | None = None

    def __init__(self, copy: RedisCopy[int]) -> None:
        super().__init__("storage_format", _POLL_SECONDS, None, copy)

    def label_sets_from_ns(self) -> int:
        """Return the earliest timestamp of the profiles whose sample labels are stored as label sets."""
        return NEVER_NS if self._known is None else self._known

    def _poll(self) -> None:
        if self._known is None:
            self._known = storage_format.label_sets_from_ns()

    def _records_snapshot(self) -> RecordsSnapshot[int] | None:
        return None if self._known is None else RecordsSnapshot(self._known, at_ms=1)

    def _serve_copy(self, copy: RecordsSnapshot[int]) -> None:
        self._known = copy.records
