"""Decides which hours and periods to sum, and which sums to remove. Pure functions."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Final

from ingest.storage.sums.manifest import HOURS_PER_DAY, HourIndex, HourKey, Manifest, SummedPeriod, stored_period
from phlareweb.common.time_units import NS_PER_HOUR

#: A day with fewer rows is read quickly enough without sums. One Python worker sends as many in about three hours.
MIN_ROWS: Final = 20_000
#: An update stops adding hours once their blocks have this many rows, which bounds its duration and its memory.
UPDATE_ROWS: Final = 4 << 20
#: The lengths of the periods that get views, each a divisor of the next. Queries must split their ranges into them.
VIEW_DAYS: Final = (8, 32)


@dataclass(frozen=True, slots=True)
class DayUpdate:
    """False if there is nothing to do."""

    stale: tuple[HourKey, ...]
    due: tuple[HourKey, ...]  #: ascending

    def __bool__(self) -> bool:
        return bool(self.stale or self.due)


@dataclass(frozen=True, slots=True)
class PeriodUpdate:
    """The change to the periods that end with one day. False if there is nothing to do."""

    valid: tuple[SummedPeriod, ...]
    has_stale: bool
    due: tuple[int, ...]  #: ascending lengths in days

    def __bool__(self) -> bool:
        return bool(self.has_stale or self.due)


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


def plan_periods(
    last_day: int, manifests: Mapping[int, Manifest], busy_days: Collection[int], final_day: int
) -> PeriodUpdate:
    """Return the next update of the periods that end with a day.

    The sums of ``busy_days``, and of days after ``final_day``, are likely to change again. A period needs sums in its
    first day, or retention would have the oldest one built anew every day.
    """
    stored = manifests[last_day].periods if last_day in manifests else ()
    valid = tuple(period for period in stored if stored_period(manifests, _days_until(last_day, period.days)))
    due: list[int] = []
    for length, part_length in zip(VIEW_DAYS, (None, *VIEW_DAYS), strict=False):
        days = _days_until(last_day, length)
        if days.start % length or last_day > final_day or any(day in busy_days for day in days):
            break
        if not all(day in manifests and manifests[day].blocks for day in (days.start, last_day)):
            break
        parts = [days[at : at + part_length] for at in range(0, length, part_length)] if part_length else []
        # The last part ends with the same day, so it is valid or due.
        if not all(stored_period(manifests, part) for part in parts[:-1]):
            break
        if stored_period(manifests, days) is None:
            due.append(length)
    return PeriodUpdate(valid, len(valid) < len(stored), tuple(due))


def whole_periods(days: range) -> range:
    """Extend a range of days to the longest periods that it overlaps."""
    return range(days.start - days.start % VIEW_DAYS[-1], days.stop + -days.stop % VIEW_DAYS[-1])


def _days_until(last_day: int, length: int) -> range:
    return range(last_day + 1 - length, last_day + 1)


def _rows(index: HourIndex, keys: list[HourKey]) -> int:
    return sum(block.rows for block in index.sources(keys))
