"""Signs that a profile which breaks no rule is of no use to whoever sent it. Such a profile is stored; its sender is
told, because the answer of a push cannot say it."""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum

from ingest.profiles.stacks.columns import SampleType
from ingest.time_units import NS_PER_DAY, NS_PER_MINUTE


class Suspect(StrEnum):
    """Reasons why a profile is suspicious."""

    NO_SAMPLES = "no_samples"  #: it came without a sample
    ALL_ZERO = "all_zero"  #: every sample that came counted nothing
    NO_SYMBOLS = "no_symbols"  #: none of its frames has a function name
    TIME_1970 = "time_1970"  #: its time is in 1970: seconds or milliseconds where nanoseconds belong
    NO_DURATION = "no_duration"  #: it measures time and does not say over how long
    CLOCK_SKEW = "clock_skew"  #: it is from the future, or long over


#: Clocks that are kept right differ by less. A profile comes after it has ended, so it may be older than new.
AHEAD_NS = NS_PER_MINUTE
BEHIND_NS = 10 * NS_PER_MINUTE
#: The client that pushes recordings of the last hour on purpose, by its user agent.
DEMO_CLIENT = "phlareweb-demo"
_YEAR_NS = 365 * NS_PER_DAY
_TIME_UNITS = frozenset({"nanoseconds", "microseconds", "milliseconds", "seconds"})


def suspect_time(time_ns: int, duration_ns: int, now_ns: int) -> Suspect | None:
    """Return the oddity in the time that a profile came with, if any; 0 is no time."""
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
    """Return the oddities of a normalised profile; ``has_names``: whether any of its functions has one."""
    if not sent_samples:
        return [Suspect.NO_SAMPLES]
    if not kept_samples:
        return [Suspect.ALL_ZERO] if zero_samples == sent_samples else []
    found = [] if has_names else [Suspect.NO_SYMBOLS]
    if duration_ns <= 0 and any(kind.unit in _TIME_UNITS for kind in sample_types):
        found.append(Suspect.NO_DURATION)
    return found
