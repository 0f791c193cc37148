"""Says which hours a day's sum blocks cover, and from which blocks each hour was computed.

Blocks are immutable. The sums of an hour are therefore exact for as long as the same blocks, and nothing else, overlap
its *window*. Nothing has to invalidate them: a late profile, a deletion, a compaction and retention all change that
set. In the same way, the views of a period equal the sums of its days for as long as these have the same sum blocks.
Hours and days are numbered from 1970, in UTC.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

import msgspec
import xxhash

from ingest.profiles.gauges import LOOK_AHEAD_NS, LOOK_BACK_NS
from ingest.storage.files.fs import escape_component
from phlareweb.common.time_units import NS_PER_HOUR

HOURS_PER_DAY: Final = 24
#: The resolution of step blocks.
STEP_NS: Final = NS_PER_HOUR // 12
#: The hours around an hour whose timestamps may change its gauges.
HOURS_BACK: Final = -(-LOOK_BACK_NS // NS_PER_HOUR)
HOURS_AHEAD: Final = -(-LOOK_AHEAD_NS // NS_PER_HOUR)


class HourKey(NamedTuple):
    """An hour has plain sums of all profile types and, some hours later, time integrals of the gauges."""

    hour: int
    is_integral: bool

    @property
    def window(self) -> range:
        """The hours whose profiles determine these sums."""
        return range(self.hour - HOURS_BACK * self.is_integral, self.hour + 1 + HOURS_AHEAD * self.is_integral)


class SummedHour(msgspec.Struct, array_like=True, frozen=True):
    key: HourKey
    checksum: int  #: see :meth:`HourIndex.checksum`
    #: The labels that were summed over. None if the hour has no sums, because they would be too large or inexact.
    dropped: frozenset[str] | None
    #: The size in bytes of each step block, by ULID. Only a busy hour has any: one per source.
    step_blocks: dict[str, int] = {}


class PeriodView(msgspec.Struct, array_like=True, frozen=True):
    """All sums of a period's days, with fewer labels."""

    blocks: dict[str, int]  #: the size in bytes of each, by ULID
    dropped: frozenset[str]  #: the labels that were summed over, beside those that the hours lack


class SummedPeriod(msgspec.Struct, array_like=True, frozen=True):
    """Some days that end with the day of the manifest. The blocks of its views are in that day's folder."""

    days: int
    checksum: int  #: see :func:`period_checksum`
    views: tuple[PeriodView, ...]  #: none if they would be too large


class Manifest(msgspec.Struct, array_like=True, frozen=True):
    """The sums of one tenant and day."""

    blocks: dict[str, int] = {}  #: the size in bytes of each sum block, by ULID
    hours: tuple[SummedHour, ...] = ()
    #: An update of the day drops these, and their files are deleted. They are then built again.
    periods: tuple[SummedPeriod, ...] = ()

    @property
    def step_blocks(self) -> dict[str, int]:
        return {ulid: size for hour in self.hours for ulid, size in hour.step_blocks.items()}

    @property
    def all_blocks(self) -> set[str]:
        """The ULIDs of all blocks that belong in the day's folder."""
        of_views = (ulid for period in self.periods for view in period.views for ulid in view.blocks)
        return {*self.blocks, *self.step_blocks, *of_views}


class BlockSpan(NamedTuple):
    """A block of profiles that is visible to queries."""

    ulid: str
    prefix: str
    min_time_ns: int
    max_time_ns: int  #: inclusive
    rows: int
    size_bytes: int
    is_compacted: bool
    has_pending_deletion: bool

    @property
    def hours(self) -> range:
        return hours_of(self.min_time_ns, self.max_time_ns)


class HourIndex:
    """The blocks of a tenant by hour. An hour is *unsettled* if compaction has yet to process some of its profiles."""

    def __init__(self, blocks: Iterable[BlockSpan]) -> None:
        self.compacted: dict[int, list[BlockSpan]] = defaultdict(list)
        self._checksums: dict[int, int] = defaultdict(int)
        self._unsettled: set[range] = set()  # ranges, because an uncompacted block may span years
        for block in blocks:
            if block.has_pending_deletion or not block.is_compacted:
                self._unsettled.add(block.hours)
            for hour in block.hours if block.is_compacted else ():
                self.compacted[hour].append(block)
                self._checksums[hour] += block_checksum(block.ulid)

    def sources(self, keys: Iterable[HourKey]) -> list[BlockSpan]:
        """Return the compacted blocks in the windows of ``keys``."""
        return sorted({block for key in keys for hour in key.window for block in self.compacted.get(hour, ())})

    def checksum(self, key: HourKey) -> int:
        """Identify the compacted blocks in a window. The checksum of no blocks is 0."""
        return sum(self._checksums.get(hour, 0) for hour in key.window) % 2**64

    def is_settled(self, key: HourKey) -> bool:
        window = key.window
        return not any(hours.start < window.stop and window.start < hours.stop for hours in self._unsettled)


def block_checksum(ulid: str) -> int:
    """Return the hash of a compacted block. An hour's checksum is the sum of the hashes of its blocks."""
    return xxhash.xxh64_intdigest(ulid.encode())


def period_checksum(manifests: Mapping[int, Manifest], days: range) -> int:
    """Identify the sum blocks of some days."""
    return sum(block_checksum(ulid) for day in days if day in manifests for ulid in manifests[day].blocks) % 2**64


def stored_period(manifests: Mapping[int, Manifest], days: range) -> SummedPeriod | None:
    """Return the period of exactly these days, unless there is none or their sums have changed since."""
    periods = manifests[days[-1]].periods if days[-1] in manifests else ()
    period = next((period for period in periods if period.days == len(days)), None)
    return period if period is not None and period.checksum == period_checksum(manifests, days) else None


def hours_of(min_time_ns: int, max_time_ns: int) -> range:
    """Return the hours that a range overlaps. Its end is inclusive."""
    return range(min_time_ns // NS_PER_HOUR, max_time_ns // NS_PER_HOUR + 1)


def sums_folder(tenant: str, day: int) -> str:
    """Return the bucket prefix of a day's sum blocks."""
    return f"{escape_component(tenant)}/sums/{day}"


def is_sum_block(folder: str) -> bool:
    """Return whether a folder of the bucket is below a :func:`sums_folder`."""
    return folder.partition("/")[2].startswith("sums/")
