"""Derives the profile type from the suffix of the application name, for formats that have no type information.

The table is Pyroscope's (pkg/og/convert, pkg/ingester/pyroscope): ``checkout.wall`` is a wall profile of the service
``checkout``. A name without a dot denotes a CPU profile.
"""

from dataclasses import dataclass, replace

from ingest.profiles.formats.errors import ConversionError
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.stacks.columns import SampleType
from phlareweb.common.time_units import NS_PER_SECOND

_NO_TYPE = SampleType("", "")
_CPU_NS = SampleType("cpu", "nanoseconds")


@dataclass(frozen=True, slots=True)
class ValueKind:
    """A profile name, together with the profile's only sample type."""

    metric_name: str
    sample_type: SampleType
    time: str = ""  #: for time samples, the sample type name after conversion to nanoseconds


@dataclass(frozen=True, slots=True)
class Meaning:
    """How a profile's values are stored: service, profile type, period and scale factor."""

    service: str
    metric_name: str
    sample_type: SampleType
    period_type: SampleType  #: both fields empty when the profile has none
    period: int
    factor: int  #: each value is multiplied by this


def _samples(metric_name: str, time: str) -> ValueKind:
    return ValueKind(metric_name, SampleType("samples", "count"), time)


def _same(metric_name: str, suffix: str, unit: str) -> ValueKind:
    return ValueKind(metric_name, SampleType(suffix, unit))


CPU = _samples("process_cpu", "cpu")
WALL = _samples("wall", "wall")
#: Nanoseconds per unit of time.
UNIT_NS = {"seconds": NS_PER_SECOND, "milliseconds": 1_000_000, "microseconds": 1_000, "nanoseconds": 1}
_CONTENTIONS, _DELAY = SampleType("contentions", "count"), SampleType("delay", "nanoseconds")

KIND_OF_SUFFIX: dict[str, ValueKind] = {
    "cpu": CPU,
    "itimer": CPU,
    "wall": WALL,
    **{name: _same("memory", name, "count") for name in ("inuse_objects", "alloc_objects")},
    **{name: _same("memory", name, "bytes") for name in ("inuse_space", "alloc_space")},
    "goroutines": _same("goroutine", "goroutines", "count"),
    "mutex_count": ValueKind("mutex", _CONTENTIONS),
    "mutex_duration": ValueKind("mutex", _DELAY),
    **{name: ValueKind("block", _CONTENTIONS) for name in ("block_count", "lock_count")},
    **{name: ValueKind("block", _DELAY) for name in ("block_duration", "lock_duration")},
    **{name: _same("memory", name, "count") for name in ("alloc_in_new_tlab_objects", "alloc_outside_tlab_objects")},
    **{name: _same("memory", name, "bytes") for name in ("alloc_in_new_tlab_bytes", "alloc_outside_tlab_bytes")},
    "live": _same("memory", "live", "count"),
    "exceptions": _samples("exceptions", ""),
    **dict.fromkeys(UNIT_NS, WALL),
    "bytes": ValueKind("memory", SampleType("samples", "bytes")),
}


def kind_of(app: str) -> tuple[str, ValueKind]:
    """Split an application name into service and value kind. Raises ConversionError for an unknown suffix."""
    service, dot, suffix = app.rpartition(".")
    if not dot:
        return app, CPU
    kind = KIND_OF_SUFFIX.get(suffix)
    if kind is None:
        known = ", ".join(sorted(KIND_OF_SUFFIX))
        message = (
            f"The application name ends in .{suffix[:100]}, which is not a known profile type. Known suffixes: {known}."
        )
        raise ConversionError(Rejection(Reason.BAD_REQUEST, message))
    return service, kind


def meaning_of(app: str, sample_rate: int) -> Meaning:
    """Return the stored profile type for sample counts that were taken at ``sample_rate`` samples per second."""
    service, kind = kind_of(app)
    if not kind.time or not sample_rate:
        return Meaning(service, kind.metric_name, kind.sample_type, _NO_TYPE, 0, 1)
    period = NS_PER_SECOND // sample_rate
    return Meaning(service, kind.metric_name, SampleType(kind.time, "nanoseconds"), _CPU_NS, period, period)


def time_meaning_of(app: str, period_ns: int) -> Meaning:
    """Return the stored profile type for values in nanoseconds.

    If the profile type does not measure time, the values are stored unchanged.
    """
    service, kind = kind_of(app)
    if not kind.time:
        return Meaning(service, kind.metric_name, kind.sample_type, _NO_TYPE, 0, 1)
    return Meaning(service, kind.metric_name, SampleType(kind.time, "nanoseconds"), _CPU_NS, period_ns, 1)


def meaning_in_units(app: str, sample_rate: int, units: str) -> Meaning:
    """Like :func:`meaning_of`, for values whose unit the sender has stated. Raises ConversionError for a conflict.

    ``samples`` is the protocol's default, so it says nothing. Any word for neither time nor bytes names a count.
    """
    if units in ("", "samples"):
        return meaning_of(app, sample_rate)
    _, kind = kind_of(app)
    unit_ns = UNIT_NS.get(units.removeprefix("lock_"))
    if unit_ns is not None:
        sent_unit = "nanoseconds"
    else:
        sent_unit = "bytes" if units == "bytes" else "count"
    meaning = time_meaning_of(app, 0)
    # A lock's waiting time is not the CPU time that a name without a suffix denotes.
    if sent_unit != meaning.sample_type.unit or (kind.time and units not in UNIT_NS):
        suffixes = [
            name for name, other in KIND_OF_SUFFIX.items() if not other.time and other.sample_type.unit == sent_unit
        ]
        message = (
            f"The values are in {units[:100]}, which does not fit the profile type {kind.metric_name}:"
            f"{meaning.sample_type.name}. Choose the type by a suffix of the name, or by the parameter type of an "
            f"upload: {', '.join(suffixes)}."
        )
        raise ConversionError(Rejection(Reason.BAD_REQUEST, message))
    return replace(meaning, factor=unit_ns or 1)
