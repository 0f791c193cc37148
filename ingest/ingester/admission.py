"""Decides by a profile's time whether it is in order, out of order, or too old.

This is Mimir's rule for out-of-order samples, applied to a tenant's profiles instead of a series' samples:

* H: the tenant's newest time on this ingester;
* V: the earliest in-order time: the end of the tenant's last sealed in-order head, or H minus half the maximum age of a
  head, whichever is later;
* W: the tenant's out-of-order window, plus the margin for backlogs.

======================================  ==========
time T                                  admission
======================================  ==========
T >= V, or the tenant has nothing here  IN_ORDER
W > 0 and T >= H - W                    LATE
everything else                         TOO_OLD
======================================  ==========

A head that is sealed for its size counts as ending :data:`JITTER_NS` earlier. In-order heads overlap by no more than
that, unless a clock was wrong (:func:`rewound`). All times are Unix nanoseconds.

As in Mimir, the window starts at the tenant's newest profile, so old recordings can be replayed. A window of 0 rejects
a few profiles whenever a head is sealed for its age. After a head that was sealed for its size, the last 30 seconds
still count as in order, because a fleet fills two heads per minute.
"""

from dataclasses import dataclass
from enum import Enum, auto

#: A timestamp earlier than any real timestamp. It is used until the first head is sealed.
NOTHING_SEALED_NS = -(2**63)
#: A timestamp that is further ahead of the ingester's clock comes from a wrong clock.
MAX_AHEAD_NS = 60 * 10**9
#: How much the timestamps of punctual senders differ. A fleet fills a head in seconds, and each seal would otherwise
#: put a few profiles into the out-of-order head. That head would overlap every block, so all queries would compare ids.
JITTER_NS = 30 * 10**9


class Admission(Enum):
    """Which head a record goes to, if any."""

    IN_ORDER = auto()
    LATE = auto()
    TOO_OLD = auto()
    SAMPLES = auto()  #: metric samples, which have their own WAL


@dataclass(frozen=True, slots=True)
class TenantTimes:
    """The reference times against which a tenant's profiles are classified as in order, out of order or too old."""

    newest_ns: int  #: H
    sealed_until_ns: int = NOTHING_SEALED_NS  #: end, exclusive, of the last sealed in-order head

    def in_order_from_ns(self, half_range_ns: int) -> int:
        """Return the earliest time that counts as in order. ``half_range_ns`` is half the age at which a head is
        sealed.
        """
        return max(self.sealed_until_ns, self.newest_ns - half_range_ns)


def admit(time_ns: int, seen: TenantTimes | None, half_range_ns: int, window_ns: int) -> Admission:
    """Classify a profile as in order, out of order or too old.

    ``seen`` is None for a tenant without data. A ``window_ns`` of 0 disables out-of-order writes.
    """
    if seen is None or time_ns >= seen.in_order_from_ns(half_range_ns):
        return Admission.IN_ORDER
    if window_ns > 0 and time_ns >= seen.newest_ns - window_ns:
        return Admission.LATE
    return Admission.TOO_OLD


def rewound(seen: TenantTimes, now_ns: int) -> TenantTimes:
    """Return the tenant's times without those in the future, which would make every correct timestamp too old."""
    latest_ns = now_ns + MAX_AHEAD_NS
    if seen.newest_ns <= latest_ns:
        return seen
    return TenantTimes(now_ns, seen.sealed_until_ns if seen.sealed_until_ns <= latest_ns else NOTHING_SEALED_NS)


def after_append(seen: TenantTimes | None, newest_ns: int) -> TenantTimes:
    """Return the tenant's times, updated for a newly appended in-order profile with the timestamp ``newest_ns``."""
    if seen is None:
        return TenantTimes(newest_ns)
    return seen if newest_ns <= seen.newest_ns else TenantTimes(newest_ns, seen.sealed_until_ns)


def after_part(seen: TenantTimes | None, max_time_ns: int, sealed_in_order: bool, overlap_ns: int = 0) -> TenantTimes:
    """Return the tenant's times, updated for a head or block that ends at ``max_time_ns`` (inclusive)."""
    times = after_append(seen, max_time_ns)
    if not sealed_in_order or max_time_ns - overlap_ns < times.sealed_until_ns:
        return times
    return TenantTimes(times.newest_ns, max_time_ns - overlap_ns + 1)
