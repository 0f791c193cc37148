"""Derives a profile name from what an OpenTelemetry profile measures. OpenTelemetry profiles have no name
of their own.
"""

from dataclasses import dataclass

from ingest.profiles.stacks.columns import SampleType
from phlareweb.common.profiles.profile_type import SEPARATOR

#: Maps sample types to the profile names that other clients use, so that existing dashboards find them.
_KNOWN = {
    "cpu": "process_cpu",
    "off_cpu": "off_cpu",
    "wall": "wall",
    "alloc_objects": "memory",
    "alloc_space": "memory",
    "inuse_objects": "memory",
    "inuse_space": "memory",
    "goroutine": "goroutines",
}
#: The sample type and period type of on-CPU samples from OpenTelemetry's eBPF profiler.
_CPU_SAMPLES = (SampleType("samples", "count"), SampleType("cpu", "nanoseconds"))
_CPU = SampleType("cpu", "nanoseconds")
#: async-profiler names CPU time after the engine that has sampled it. Other events of perf_events have other units.
_ASYNC_PROFILER_CPU = frozenset(SampleType(name, "ns") for name in ("cpu", "ctimer", "itimer", "perf_events"))
_NONE = SampleType("", "")


@dataclass(frozen=True, slots=True)
class OtlpProfileType:
    """The profile type under which an OpenTelemetry profile is stored."""

    name: str  #: ``__name__``
    sample_type: SampleType
    period_type: SampleType
    period: int
    is_counted_in_periods: bool = False  #: values are to be multiplied by the period


def name_profile(sample_type: SampleType, period_type: SampleType, period: int) -> OtlpProfileType:
    """Return the profile type under which to store a profile. A period of 0 means unset.

    CPU sample counts are converted to CPU time, as for all other profilers. Other profiles get the conventional name
    for their sample type. If there is no conventional name, the profile is named after its period type, or after its
    sample type if it has no period type. Colons in names become underscores, because colons separate the parts of a
    profile type.
    """
    if period == 0:
        period_type = _NONE
    if sample_type in _ASYNC_PROFILER_CPU:
        return OtlpProfileType("process_cpu", _CPU, _CPU, period)
    counts_its_periods = period_type in _ASYNC_PROFILER_CPU and sample_type == SampleType(period_type.name, "count")
    if ((sample_type, period_type) == _CPU_SAMPLES or counts_its_periods) and period > 0:
        return OtlpProfileType("process_cpu", _CPU, _CPU, period, is_counted_in_periods=True)
    sample_type, period_type = _without_separators(sample_type), _without_separators(period_type)
    name = _KNOWN.get(sample_type.name) or period_type.name or sample_type.name
    return OtlpProfileType(name, sample_type, period_type, period)


def _without_separators(kind: SampleType) -> SampleType:
    return SampleType(kind.name.replace(SEPARATOR, "_"), kind.unit.replace(SEPARATOR, "_"))
