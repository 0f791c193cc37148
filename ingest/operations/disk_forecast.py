"""Estimates when a disk will be full, from its free space in the last day. Pure functions.

WALs, compaction and replaced blocks take space for less than an hour. Each hour is therefore represented by its highest
free space. A whole day is compared where possible, because traffic follows the time of day.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Final

from phlareweb.common.text.units import counted, quantity

#: The name of a local bucket's disk. It is no valid ingester id.
BUCKET_DISK: Final = "(bucket)"
HOURS_PER_DAY: Final = 24
#: Over fewer hours, the growth of a new installation is mostly that of its WAL.
MIN_HOURS: Final = 6
#: The shipped alert has the same threshold.
WARNING_DAYS: Final = 7
#: An operator has added space if one hour gains this share of the free space, and this multiple of the day's losses.
#: A daily clean-up gains only about as much as the day has lost.
_ADDED_SHARE, _ADDED_LOSSES = 0.1, 1.5

#: A disk with less free space is as good as full. The shipped alert has the same threshold.
FULL_BYTES: Final = 64 << 20
#: A loss of this share of the free space within two hours is shown, although it may be temporary.
_BURST_SHARE: Final = 0.1

#: For a disk of which it is not known whether it also has the bucket.
SPACE_ADVICE: Final = "A shorter retention helps only if a local bucket is on that disk; /status has the details."
_BUCKET_ADVICE: Final = (
    'Profiles are retained forever by default: "phlareweb tenant set TENANT retention-period 30d" limits that. To get '
    "the space back within minutes, also restart with PHLARE_RETENTION_DELAY_SECONDS=300."
)
_INGESTER_ADVICE: Final = (
    "An ingester stores only recent data and blocks that wait for their upload. If uploads fail, repair the bucket. "
    "Otherwise delete other programs' files, or enlarge the disk."
)


@dataclass(frozen=True, slots=True)
class DiskHour:
    """The free space of a disk in one hour, without what must stay free."""

    hour: int  #: since 1970
    peak_free_bytes: int
    last_free_bytes: int


@dataclass(frozen=True, slots=True)
class DiskForecast:
    name: str  #: the id of an ingester, or BUCKET_DISK
    free_bytes: int
    growth_bytes_per_day: int | None  #: of everything on the disk; negative if it shrinks; None if it is not known yet
    #: The loss since the previous hour's peak if it is large, and otherwise 0. The growth does not include it yet.
    burst_bytes: int = 0

    @property
    def days_left(self) -> float | None:
        """The days until the disk is full, or None if it is not known to fill up."""
        growth = self.growth_bytes_per_day
        return self.free_bytes / growth if growth is not None and growth > 0 else None

    @property
    def is_urgent(self) -> bool:
        """Whether the disk is full, or would be after another such burst, or within a week."""
        is_nearly_full = self.free_bytes < max(FULL_BYTES, self.burst_bytes)
        return is_nearly_full or (self.days_left is not None and self.days_left < WARNING_DAYS)

    @property
    def summary(self) -> str:
        if self.free_bytes == 0:
            return "full"
        free, growth, days = f"{quantity(self.free_bytes, 'bytes')} free", self.growth_bytes_per_day, self.days_left
        if self.burst_bytes:
            free += f"; lost {quantity(self.burst_bytes, 'bytes')} in the last two hours"
            if days is None:
                return free
        if growth is None:
            return f"{free}; growth is known after about {MIN_HOURS + 1} hours"
        if days is None:
            return f"{free}; not growing"
        left = "less than a day" if days < 1 else "over a year" if days > 365 else counted(int(days), "day")
        return f"{free}; grows by {quantity(growth, 'bytes')} per day; {left} left"


def advice_for(forecasts: Sequence[DiskForecast]) -> str:
    """Return the advice for an urgent disk, and otherwise an empty string. Only a local bucket has a forecast."""
    urgent = [forecast.name for forecast in forecasts if forecast.is_urgent]
    if BUCKET_DISK in urgent:
        return f"The bucket's disk is running out of space. Delete foreign files, or enlarge it. {_BUCKET_ADVICE}"
    if not urgent:
        return ""
    advice = f"The disk of {urgent[0]} is running out of space. {_INGESTER_ADVICE}"
    if any(forecast.name == BUCKET_DISK for forecast in forecasts):
        return f"{advice} If the bucket's folder is on the same disk, expire its profiles. {_BUCKET_ADVICE}"
    return f"{advice} A shorter retention would free nothing there."


def forecast_disk(name: str, hours: Sequence[DiskHour]) -> DiskForecast:
    """Return the forecast for a disk. ``hours`` is ascending and may have gaps. The last one is the current hour."""
    *complete, current = _since_space_was_added(hours)
    peak_bytes = max(hour.peak_free_bytes for hour in hours[-2:] if current.hour - hour.hour <= 1)
    loss_bytes = peak_bytes - current.last_free_bytes
    burst_bytes = loss_bytes if loss_bytes >= _BURST_SHARE * peak_bytes else 0
    if not complete or complete[-1].hour - complete[0].hour < MIN_HOURS:
        return DiskForecast(name, current.last_free_bytes, None, burst_bytes)
    last = complete[-1]
    first = next((hour for hour in reversed(complete) if last.hour - hour.hour >= HOURS_PER_DAY), complete[0])
    growth = (first.peak_free_bytes - last.peak_free_bytes) * HOURS_PER_DAY // (last.hour - first.hour)
    return DiskForecast(name, current.last_free_bytes, growth, burst_bytes)


def _since_space_was_added(hours: Sequence[DiskHour]) -> Sequence[DiskHour]:
    """Leave out the hours before space was freed or the disk was enlarged, which would hide a day's growth."""
    gains = [later.peak_free_bytes - earlier.peak_free_bytes for earlier, later in pairwise(hours)]
    losses = -sum(gain for gain in gains[-HOURS_PER_DAY:] if gain < 0)
    for index in reversed(range(len(gains))):
        if gains[index] > max(_ADDED_SHARE * hours[index].peak_free_bytes, _ADDED_LOSSES * losses):
            return hours[index + 1 :]
    return hours
