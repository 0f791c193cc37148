"""async-profiler's samples are CPU time whichever engine has taken them, unless they count another event."""

import pytest

from ingest.profiles.formats.otlp.naming import OtlpProfileType, name_profile
from ingest.profiles.stacks.columns import SampleType

CPU = SampleType("cpu", "nanoseconds")


@pytest.mark.parametrize("unit", ["ns", "count"])
@pytest.mark.parametrize("engine", ["cpu", "ctimer", "itimer", "perf_events"])
def test_an_engines_time_and_its_count_of_periods_are_cpu_time(engine: str, unit: str) -> None:
    named = name_profile(SampleType(engine, unit), SampleType(engine, "ns"), 10**7)
    assert named == OtlpProfileType("process_cpu", CPU, CPU, 10**7, is_counted_in_periods=unit == "count")


@pytest.mark.parametrize(("name", "unit"), [("perf_events", "total"), ("perf_events", "count"), ("lock", "ns")])
def test_other_events_keep_their_type(name: str, unit: str) -> None:
    kind = SampleType(name, unit)
    assert name_profile(kind, kind, 1000) == OtlpProfileType(name, kind, kind, 1000)
