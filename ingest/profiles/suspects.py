"""Detects profiles that are valid but probably useless to their sender.

Such profiles are stored. The problem is reported separately, because a push response cannot carry a warning.
"""

from collections.abc import Sequence
from enum import StrEnum

from ingest.profiles.stacks.columns import SampleType
from phlareweb.common.time_units import NS_PER_DAY, NS_PER_MINUTE


class Suspect(StrEnum):
    """Reasons why a profile is suspicious."""

    NO_SAMPLES = "no_samples"  #: the profile has no samples
    ALL_ZERO = "all_zero"  #: all sample values are zero
    NO_SYMBOLS = "no_symbols"  #: no frame has a function name
    TIME_1970 = "time_1970"  #: the timestamp is in 1970, probably because it is not in nanoseconds
    NO_DURATION = "no_duration"  #: the profile measures time but has no duration
    CLOCK_SKEW = "clock_skew"  #: the timestamp is in the future or far in the past


#: Tolerances for timestamps in the future and in the past. Synchronized clocks differ by less than the first tolerance.
#: The tolerance for the past is larger, because profiles are sent only after they end.
AHEAD_NS = NS_PER_MINUTE
BEHIND_NS = 10 * NS_PER_MINUTE
#: User agent of the demo client, which deliberately pushes profiles backdated by up to an hour.
DEMO_CLIENT = "phlareweb-demo"
_YEAR_NS = 365 * NS_PER_DAY
_TIME_UNITS = frozenset({"nanoseconds", "microseconds", "milliseconds", "seconds"})


def suspect_time(time_ns: int, duration_ns: int, now_ns: int) -> Suspect | None:
    """Return what is suspicious about a profile's timestamp, or None. A timestamp of 0 counts as missing."""
    if time_ns <= 0:
        return None
    if time_ns < _YEAR_NS:
        return Suspect.TIME_1970
    is_ahead = time_ns > now_ns + AHEAD_NS
    is_behind = time_ns + max(duration_ns, 0) < now_ns - BEHIND_NS
    return Suspect.CLOCK_SKEW if is_ahead or is_behind else None


def suspect_content(
    sent_samples: int,
    kept_samples: int,
    zero_samples: int,
    has_names: bool,
    sample_types: Sequence[SampleType],
    duration_ns: int,
) -> list[Suspect]:
    """Return what is suspicious about a normalised profile. ``has_names`` is whether any function has a name."""
    if not sent_samples:
        return [Suspect.NO_SAMPLES]
    if not kept_samples:
        return [Suspect.ALL_ZERO] if zero_samples == sent_samples else []
    found = [] if has_names else [Suspect.NO_SYMBOLS]
    if duration_ns <= 0 and any(kind.unit in _TIME_UNITS for kind in sample_types):
        found.append(Suspect.NO_DURATION)
    return found
