"""Profile types: the five names that say what the values of a profile count.

The id ``<name>:<sample type>:<sample unit>:<period type>:<period unit>`` is the value of the label
``__profile_type__`` and what a query names. The two period parts are empty when the pprof has no period type. The id
is a plain concatenation, so a part must not contain a colon.
"""

from __future__ import annotations

from dataclasses import dataclass

from ingest.profiles.reasons import Reason, Rejection

SEPARATOR = ":"

#: Sample types that are gauges: their values are an amount at one time, such as memory in use, goroutines or threads.
#: They are averaged over time and added over processes (:mod:`ingest.profiles.gauges`). All other types are summed.
_GAUGES = frozenset({"heap_space", "live", "objects", "space", "thread", "threadcreate", "threads"})
#: Their first words, as in ``inuse_space``, ``goroutines`` and ``heap_live_size``.
_GAUGE_PREFIXES = ("goroutine", "heap_live", "in_use", "inuse", "live_")

#: Longest id a query may name: five parts as long as label values may be, with their colons.
MAX_ID_BYTES = 5 * 2048 + 5


@dataclass(frozen=True, slots=True, order=True)
class ProfileType:
    """Type of a profile's values, e.g. ``process_cpu:cpu:nanoseconds:cpu:nanoseconds``."""

    name: str
    sample_type: str
    sample_unit: str
    period_type: str
    period_unit: str

    @property
    def is_cpu_time(self) -> bool:
        """Return whether the values are CPU time, whatever profiler they are from."""
        return (self.sample_type, self.sample_unit) == ("cpu", "nanoseconds")

    @property
    def is_gauge(self) -> bool:
        """Return whether a profile measures an amount at its time, such as memory in use."""
        return is_gauge_type(self.sample_type)

    @property
    def id(self) -> str:
        """Return the five parts joined by colons."""
        return profile_type_id(self.name, self.sample_type, self.sample_unit, self.period_type, self.period_unit)


def is_gauge_type(sample_type: str) -> bool:
    """Return whether a sample type, such as ``inuse_space``, is a gauge."""
    kind = sample_type.lower().replace("-", "_")
    return kind in _GAUGES or kind.startswith(_GAUGE_PREFIXES)


def is_gauge_id(type_id: str) -> bool:
    """Return whether the profile type with this id is a gauge."""
    found = parse_profile_type(type_id)
    return isinstance(found, ProfileType) and found.is_gauge


def profile_type_id(name: str, sample_type: str, sample_unit: str, period_type: str, period_unit: str) -> str:
    """Return the id of a profile type; none of the parts may contain a colon."""
    return f"{name}:{sample_type}:{sample_unit}:{period_type}:{period_unit}"


def parse_profile_type(text: str) -> ProfileType | Rejection:
    """Return the profile type that an id names.

    Five parts are expected; a sixth, a leftover of old Phlare clients that said ``delta``, is ignored. The name, the
    sample type and the sample unit must not be empty, since no stored profile could match.

    Returns ``Rejection(bad_request)`` for anything else.
    """
    if not text:
        return Rejection(Reason.BAD_REQUEST, "profile type is missing")
    if len(text) > MAX_ID_BYTES:
        return Rejection(
            Reason.BAD_REQUEST, f"profile type has {len(text)} characters, at most {MAX_ID_BYTES} are allowed"
        )
    parts = text.split(SEPARATOR)
    if len(parts) not in (5, 6) or not (parts[0] and parts[1] and parts[2]):
        return Rejection(
            Reason.BAD_REQUEST,
            f"profile type {text[:200]!r} is not of the form <name>:<type>:<unit>:<period type>:<period unit>",
        )
    return ProfileType(parts[0], parts[1], parts[2], parts[3], parts[4])
