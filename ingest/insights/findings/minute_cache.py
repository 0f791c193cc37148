"""Caches the minutes that the checks read, so that a run reads only those that have changed.

Dividing two hours of uploads by route is expensive, but each upload's total is stored. So a read first queries every
service's total per minute, and compares it with the sum of the cached rows. Stored values are positive, so a late
upload raises the total of its minute, and retention lowers it. Everything from the first minute that differs is read
again. A deletion could offset a late upload, so it invalidates all minutes.

The checks cache their minutes, and verify them in every run against each service's total per minute, which is cheap to
read. Late uploads, restarts and several workers therefore need no handling. We rejected treating minutes as final after
a delay, which would miss a profiler's backlog.
"""

import threading
from collections.abc import Callable, Hashable, Mapping, Sequence
from dataclasses import replace
from operator import attrgetter
from typing import Final, NamedTuple, Protocol

import numpy as np
from cachetools import TTLCache

from ingest.insights.calls.arrays import F64
from ingest.insights.calls.step_table import StepTable
from ingest.insights.calls.steps import of_types
from ingest.insights.findings.service_batch import without_services
from ingest.profiles.labels.labels import LABEL_PROFILE_TYPE, LABEL_SERVICE_NAME
from ingest.querier.service import Querier
from ingest.querier.types import Selection, whole
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.time_units import MS_PER_MINUTE

#: For all tenants. A route or task takes about 9 kB. Services that do not fit are read in full.
CACHE_BYTES: Final = 128 << 20
#: An entry that no check has read for this long is dropped.
_UNUSED_SECONDS: Final = 600
#: The estimated size of a row's key, and of an entry without rows.
_KEY_BYTES, _ENTRY_BYTES = 300, 1000


class MinuteQuery(NamedTuple):
    """What is read. The rows also have the labels of their service and their profile type."""

    types: tuple[ProfileType, ...]
    group_by: tuple[str, ...]
    by_leaf: bool = False


class MinuteReader(Protocol):
    """:meth:`MinuteCache.read` for one tenant."""

    def __call__(self, sel: Selection, query: MinuteQuery) -> Mapping[str, StepTable]: ...


class _Minutes(NamedTuple):
    start_ms: int
    table: StepTable

    @property
    def size_bytes(self) -> int:
        return _ENTRY_BYTES + self.table.values.nbytes + _KEY_BYTES * len(self.table.keys)


class MinuteCache:
    """The cache of one process. Thread-safe."""

    def __init__(self, clock_seconds: Callable[[], float], max_bytes: int = CACHE_BYTES) -> None:
        self._entries: TTLCache[Hashable, _Minutes] = TTLCache(
            max_bytes, _UNUSED_SECONDS, clock_seconds, attrgetter("size_bytes")
        )
        self._lock = threading.Lock()

    def read(self, querier: Querier, sel: Selection, query: MinuteQuery, deletions: Hashable) -> dict[str, StepTable]:
        """Return the minutes of each selected service that has any. Raises QueryRejectedError and UnavailableError.

        The tenant's limits must allow the whole range. ``deletions`` identifies the deletions that may affect it.
        """
        key = sel.tenants, without_services(sel).matchers, query, deletions
        sel = of_types(sel, query.types)
        totals = _read_by_service(querier, sel, (), by_leaf=False)
        cached = {service: self._cached_minutes((key, service), sel) for service in totals}
        first_changed = min(
            (_first_difference(cached[service].values.sum(axis=0), totals[service].values[0]) for service in totals),
            default=_minutes(sel),
        )
        later = {}
        if first_changed < _minutes(sel):
            changed = replace(sel, start_ms=sel.start_ms + first_changed * MS_PER_MINUTE)
            later = _read_by_service(querier, changed, (LABEL_PROFILE_TYPE, *query.group_by), query.by_leaf)
        tables, no_rows = {}, StepTable.empty(_minutes(sel) - first_changed)
        for service in sorted(totals):
            table = tables[service] = cached[service].followed_by(first_changed, later.get(service, no_rows))
            self._store((key, service), _Minutes(sel.start_ms, table))
        return tables

    def _store(self, key: Hashable, minutes: _Minutes) -> None:
        minutes.table.values.flags.writeable = False
        if minutes.size_bytes <= self._entries.maxsize:
            with self._lock:
                self._entries[key] = minutes

    def _cached_minutes(self, key: Hashable, sel: Selection) -> StepTable:
        """Return the cached minutes from the start of a range. There may be none, and they may end at any time."""
        with self._lock:
            entry = self._entries.get(key)
        if entry is None:
            return StepTable.empty(0)
        skipped, offset_ms = divmod(sel.start_ms - entry.start_ms, MS_PER_MINUTE)
        if skipped < 0 or offset_ms:
            return StepTable.empty(0)
        return StepTable(entry.table.keys, entry.table.values[:, skipped : skipped + _minutes(sel)])


def _minutes(sel: Selection) -> int:
    return (sel.end_ms - sel.start_ms) // MS_PER_MINUTE + 1


def _read_by_service(querier: Querier, sel: Selection, names: Sequence[str], by_leaf: bool) -> dict[str, StepTable]:
    totals = whole(querier.totals(sel, MS_PER_MINUTE, (LABEL_SERVICE_NAME, *names), by_leaf))
    return StepTable.of(totals, _minutes(sel)).by_label(LABEL_SERVICE_NAME)


def _first_difference(cached: F64, current: F64) -> int:
    """Return the first minute in which the totals differ, or their number. Minutes that are not cached count as 0."""
    differs = current != np.append(cached, np.zeros(len(current) - len(cached)))
    return int(differs.argmax()) if differs.any() else len(current)
