"""Decides which hours of a day to sum, and which sums to remove. Pure functions."""

from dataclasses import dataclass
from typing import Final

from ingest.storage.sums.manifest import HOURS_PER_DAY, HourIndex, HourKey, Manifest
from phlareweb.common.time_units import NS_PER_HOUR

#: A day with fewer rows is read quickly enough without sums. One Python worker sends as many in about three hours.
MIN_ROWS: Final = 20_000
#: An update stops adding hours once their blocks have this many rows, which bounds its duration and its memory.
UPDATE_ROWS: Final = 4 << 20


@dataclass(frozen=True, slots=True)
class DayUpdate:
    """False if there is nothing to do."""

    stale: tuple[HourKey, ...]
    due: tuple[HourKey, ...]  #: ascending

    def __bool__(self) -> bool:
        return bool(self.stale or self.due)


def plan_update(day: int, manifest: Manifest, index: HourIndex, uploaded_ns: int) -> DayUpdate:
    """Return the next update of a day. The ingesters have uploaded the profiles before ``uploaded_ns``."""
    stale = tuple(hour.key for hour in manifest.hours if hour.checksum != index.checksum(hour.key))
    current = {hour.key for hour in manifest.hours}.difference(stale)
    hours = range(day * HOURS_PER_DAY, (day + 1) * HOURS_PER_DAY)
    keys = [HourKey(hour, is_integral) for hour in hours for is_integral in (False, True)]
    due: list[HourKey] = []
    for key in keys if _rows(index, keys) >= MIN_ROWS else ():
        if key in current or key.window.stop * NS_PER_HOUR > uploaded_ns:
            continue
        if index.checksum(key) and index.is_settled(key) and _rows(index, due) < UPDATE_ROWS:
            due.append(key)
    return DayUpdate(stale, tuple(due))


def _rows(index: HourIndex, keys: list[HourKey]) -> int:
    return sum(block.rows for block in index.sources(keys))
