"""Chooses the days that a routine run of compaction or of the sums examines, so that no run reads the whole catalogue.

Planning is idempotent, and no query depends on it. A day that is wrongly left out only waits for its turn in the sweep.
Days are numbered from 1970, in UTC.
"""

from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, datetime
from typing import Final

from django.db.models import F, Q

from ingest.adapters.catalogue.retention_preview import database_now_ns
from ingest.maintenance.compaction.plan import HOURS_STAY_NS
from ingest.maintenance.retention.plan import BlockState
from ingest.models import BlockRecord, SumRecord
from phlareweb.common.time_units import ALL_DAYS, NS_PER_DAY, NS_PER_HOUR, NS_PER_MS

#: The sweep through history advances by about this many blocks per run. A smaller catalogue is examined whole.
SWEEP_BLOCKS: Final = 500
#: A day is examined for this long after one of its blocks has changed.
_CHANGED_NS: Final = NS_PER_HOUR
#: Jobs and sums of recent days become due by the passing of time alone.
_RECENT_NS: Final = HOURS_STAY_NS + 2 * NS_PER_DAY


class PlanningScope:
    """Holds the position of one sweep, which goes from the newest day to the oldest. Not thread-safe."""

    def __init__(self) -> None:
        self._sweep_end = ALL_DAYS.stop

    def next_days(self) -> list[range]:
        """Return the recent days, those with changes or unfinished work, and the next ones of the sweep.

        The ranges are ascending and disjoint. Raises django.db.DatabaseError.
        """
        now_ns = database_now_ns()
        recent = range((now_ns - _RECENT_NS) // NS_PER_DAY, ALL_DAYS.stop)
        return _merged([recent, self._sweep(), *_active_days(now_ns - _CHANGED_NS)])

    def _sweep(self) -> range:
        end = self._sweep_end
        earlier = BlockRecord.objects.filter(state=BlockState.KEPT, max_time_ns__lt=end * NS_PER_DAY)
        times_ns = earlier.order_by("-max_time_ns").values_list("max_time_ns", flat=True)
        last_ns = times_ns[SWEEP_BLOCKS : SWEEP_BLOCKS + 1].first()
        self._sweep_end = ALL_DAYS.stop if last_ns is None else last_ns // NS_PER_DAY
        return range(ALL_DAYS.start if last_ns is None else self._sweep_end, end)


def ends_in(days: Sequence[range]) -> Q:
    """Select the blocks or roll-ups whose newest profile is in one of these days."""
    ranges = (Q(max_time_ns__gte=span.start * NS_PER_DAY, max_time_ns__lt=span.stop * NS_PER_DAY) for span in days)
    return Q(*ranges, _connector=Q.OR)


def _active_days(since_ns: int) -> Iterator[range]:
    """Yield the days of uncompacted and changed blocks with their neighbours, and the days of unfinished sums."""
    conditions = (
        Q(state=BlockState.KEPT, level=1),
        Q(state__in=list(BlockState), state_since_ms__gte=since_ns // NS_PER_MS),
        Q(registered_at__gte=datetime.fromtimestamp(since_ns / 1e9, UTC)),
    )
    for condition in conditions:
        days = BlockRecord.objects.filter(condition).order_by().values_list(F("max_time_ns") / NS_PER_DAY).distinct()
        yield from (range(day - 1, day + 2) for (day,) in days)
    unfinished = SumRecord.objects.filter(Q(lease_ms__gt=0) | Q(is_suspect=True))
    yield from (range(day, day + 1) for day in unfinished.values_list("day", flat=True).distinct())


def _merged(spans: Iterable[range]) -> list[range]:
    merged: list[range] = []
    for span in sorted(spans, key=lambda span: span.start):
        if merged and span.start <= merged[-1].stop:
            merged[-1] = range(merged[-1].start, max(merged[-1].stop, span.stop))
        else:
            merged.append(span)
    return merged
