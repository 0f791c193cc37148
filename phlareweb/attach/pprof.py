"""Encodes the samples of one time window as pprof, with the sample types that other agents use."""

from __future__ import annotations

from phlareweb.attach.samples import Frame
from phlareweb.attach.windows import Window
from phlareweb.common.proto import profile_pb2


def encode(window: Window, time_type: str, period_ns: int) -> bytes:
    """Return the profile; ``time_type`` is ``cpu`` or ``wall``."""
    texts = {"": 0}

    def text(value: str) -> int:
        return texts.setdefault(value, len(texts))

    nanoseconds = text("nanoseconds")
    profile = profile_pb2.Profile(
        time_nanos=window.began_ns,
        duration_nanos=window.elapsed_ns,
        period=period_ns,
        period_type=profile_pb2.ValueType(type=text(time_type), unit=nanoseconds),
        sample_type=[profile_pb2.ValueType(type=text(time_type), unit=nanoseconds)],
    )
    functions: dict[tuple[str, str], int] = {}
    locations: dict[Frame, int] = {}
    for stack, time_ns in window.times.items():
        for frame in stack:
            if frame in locations:
                continue
            function = functions.setdefault(frame[:2], len(functions) + 1)
            if function > len(profile.function):
                profile.function.add(id=function, name=text(frame.function), filename=text(frame.file))
            locations[frame] = len(locations) + 1
            profile.location.add(id=locations[frame]).line.add(function_id=function, line=frame.line)
        profile.sample.add(location_id=[locations[frame] for frame in reversed(stack)], value=[time_ns])
    profile.string_table.extend(texts)
    return bytes(profile.SerializeToString())
