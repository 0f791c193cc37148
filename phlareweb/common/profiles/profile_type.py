"""Profile types, which describe what the values of a profile measure.

The id ``<name>:<sample type>:<sample unit>:<period type>:<period unit>`` is the value of the ``__profile_type__`` label
and is used in queries. The two period parts are empty if the pprof has no period type. Nothing is escaped, so a part
must not contain a colon.
"""

from __future__ import annotations

from dataclasses import dataclass

SEPARATOR = ":"

#: Sample types that are gauges: their values are an amount at one time, such as memory in use, goroutines or threads.
#: They are averaged over time and summed across processes (:mod:`ingest.profiles.gauges`). All other types are summed.
_GAUGES = frozenset({"heap_space", "live", "objects", "space", "thread", "threadcreate", "threads"})

#: Prefixes of gauge sample types, as in ``inuse_space``, ``goroutines`` and ``heap_live_size``.
_GAUGE_PREFIXES = ("goroutine", "heap_live", "in_use", "inuse", "live_")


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
        """Whether the values are CPU time, regardless of the profiler. ``call_samples`` only repeats some of it."""
        return (self.sample_type, self.sample_unit) == ("cpu", "nanoseconds") and self.name != "call_samples"

    @property
    def is_gauge(self) -> bool:
        """Whether the values are a snapshot at one point in time, such as memory in use."""
        return is_gauge_type(self.sample_type)

    @property
    def id(self) -> str:
        """Return the five parts joined by colons."""
        return profile_type_id(self.name, self.sample_type, self.sample_unit, self.period_type, self.period_unit)


def is_gauge_type(sample_type: str) -> bool:
    """Return whether a sample type, such as ``inuse_space``, is a gauge."""
    kind = sample_type.lower().replace("-", "_")
    return kind in _GAUGES or kind.startswith(_GAUGE_PREFIXES)


def profile_type_id(name: str, sample_type: str, sample_unit: str, period_type: str, period_unit: str) -> str:
    """Return the id of a profile type; none of the parts may contain a colon."""
    return f"{name}:{sample_type}:{sample_unit}:{period_type}:{period_unit}"
