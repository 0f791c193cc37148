"""Converts an uploaded pprof file so that the profile looks the same as in ``go tool pprof``.

Times are converted to nanoseconds, and ``drop_frames`` and ``keep_frames`` are applied. Pushed profiles skip this step:
they take the distributor's fast path, and queries depend on their existing profile types.
"""

import re
from collections.abc import Callable
from dataclasses import replace

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.formats.converted import ConvertedProfile
from ingest.profiles.formats.errors import ConversionError, malformed
from ingest.profiles.formats.message_fields import Fields, MalformedMessageError
from ingest.profiles.formats.pprof_units import (
    alternates,
    has_other_time_unit,
    message_of,
    nanosecond_alternates,
    with_nanoseconds,
)
from ingest.profiles.formats.pprof_upload import decoded_pprof, lacks_time, profile_name, read_pprof
from ingest.profiles.labels.labels import LABEL_NAME
from ingest.profiles.limits import Limits
from ingest.profiles.pprof import wire_kernels as wire
from ingest.profiles.pprof.decode import DecodedProfile
from ingest.profiles.pprof.message import (
    PprofMessage,
    encode_message,
)
from ingest.profiles.pprof.rewrite import has_field, with_time
from ingest.profiles.pprof.varint_kernels import VARINT
from ingest.profiles.reasons import Rejection
from ingest.profiles.stacks.columns import I64
from ingest.text.regex import RegexBudget, compile_regex

_DROP_FRAMES, _KEEP_FRAMES = 7, 8
#: Extracts the part of a name that pprof matches against ``drop_frames``: the name without a leading dot and without
#: its argument list.
_BARE_NAME = re.compile(r"\.?((?:\(anonymous namespace\)|operator\(\)|[^(])*)")


def describe_pprof(data: bytes, limits: Limits, now_ns: Callable[[], int]) -> ConvertedProfile | Rejection:
    """Return a profile with its name and alternates, or a rejection if it cannot be read.

    A profile without a timestamp gets ``now_ns()``.
    """
    try:
        plain = read_pprof(data, limits)
        decoded = decoded_pprof(plain)
        if not decoded.header[wire.TIME_NANOS]:
            plain = with_time(plain, now_ns())
            decoded = decoded_pprof(plain)
        name = profile_name(decoded, {})
    except ConversionError as error:
        return error.rejection
    return ConvertedProfile(((LABEL_NAME, name),), plain, alternates=nanosecond_alternates(decoded, limits))


def convert_pprof_file(data: bytes, limits: Limits, now_ns: int, time_ns: int = 0) -> ConvertedProfile:
    """Convert a pprof file, which may be gzipped. Raises ConversionError.

    `time_ns` replaces the timestamp. Otherwise a profile without a timestamp gets `now_ns`.
    """
    plain = read_pprof(data, limits)
    decoded = decoded_pprof(plain)
    name = profile_name(decoded, {})
    drop, keep = _frame_filters(plain, decoded)
    encoded, pruned = [plain], 0
    if drop or has_other_time_unit(decoded):
        message = message_of(decoded, limits)
        if drop:
            names = [decoded.string(index) for index in message.functions.name.tolist()]
            message, pruned = _prune_frames(message, _dropped_functions(names, drop, keep))
        converted = with_nanoseconds(message)
        encoded = [encode_message(converted), *alternates(converted, message)]
    if time_ns or lacks_time(decoded):
        encoded = [with_time(profile, time_ns or now_ns) for profile in encoded]
    dropped = {"stack_ends_in_drop_frames": pruned} if pruned else {}
    return ConvertedProfile(((LABEL_NAME, name),), encoded[0], dropped, alternates=tuple(encoded[1:]))


def _frame_filters(plain: bytes, decoded: DecodedProfile) -> tuple[str, str]:
    """Return the profile's ``drop_frames`` and ``keep_frames`` regular expressions. A missing expression is empty."""
    # this check usually avoids a kernel that is compiled late on the first start
    if not has_field(decoded.raw, _DROP_FRAMES):
        return "", ""
    try:
        fields = Fields.of_message(plain)
    except MalformedMessageError as error:
        raise malformed(f"not a pprof message: {error}") from None
    drop, keep = (int(fields.of(number, VARINT).numbers(1)[0]) for number in (_DROP_FRAMES, _KEEP_FRAMES))
    return decoded.string(drop), decoded.string(keep)


def _dropped_functions(names: list[str], drop: str, keep: str) -> NDArray[np.bool_]:
    """Return a mask of the dropped functions. The mask has an extra False entry at the end, for undefined functions."""
    try:
        for pattern in (drop, keep):
            RegexBudget().charge(pattern)
        is_dropped, is_retained = (compile_regex(pattern).fullmatch for pattern in (drop, keep))
    except ValueError as error:
        raise malformed(f"drop_frames or keep_frames: {error}") from None
    bare_names = (match[1] for match in map(_BARE_NAME.match, names) if match)
    return np.array([*(bool(name and is_dropped(name) and not is_retained(name)) for name in bare_names), False])


def _prune_frames(message: PprofMessage, is_dropped: NDArray[np.bool_]) -> tuple[PprofMessage, int]:
    """Apply ``drop_frames``: return the profile without the matching functions and their callees.

    Also returns the number of stacks that changed. As in pprof, matching functions at the root of a stack are not
    dropped. If a location has inlined calls, the outermost matching function is removed together with the functions
    inlined into it. The callers of that function remain. Both lines and stacks are stored leaf first.
    """
    locations, samples = message.locations, message.samples
    line_offsets = locations.line_offsets
    last_dropped_line = _last_where(is_dropped[locations.line_function], line_offsets)
    has_dropped = np.append(last_dropped_line >= line_offsets[:-1], False)
    is_all_dropped = has_dropped & np.append(last_dropped_line == line_offsets[1:] - 1, False)
    line_offsets, line_mask = _suffixes(
        line_offsets, np.where(is_all_dropped[:-1], line_offsets[:-1], last_dropped_line + 1)
    )

    offsets, frames = samples.location_offsets, samples.location
    outermost_retained = np.repeat(_last_where(~has_dropped[frames], offsets), np.diff(offsets))
    cut = _last_where(has_dropped[frames] & (np.arange(len(frames)) < outermost_retained), offsets)
    is_cut = cut >= offsets[:-1]
    starts = offsets[:-1].copy()
    starts[is_cut] = cut[is_cut] + is_all_dropped[frames[cut[is_cut]]]
    offsets, frame_mask = _suffixes(offsets, starts)

    locations = replace(
        locations,
        line_offsets=line_offsets,
        line_function=locations.line_function[line_mask],
        line_number=locations.line_number[line_mask],
    )
    samples = replace(samples, location_offsets=offsets, location=frames[frame_mask])
    return replace(message, locations=locations, samples=samples), int(is_cut.sum())


def _last_where(mask: NDArray[np.bool_], offsets: I64) -> I64:
    """For each row, return the position of the last true entry of `mask`.

    If a row has no true entry, the result is the position just before the row's start.
    """
    last = np.maximum.accumulate(np.append(-1, np.where(mask, np.arange(len(mask)), -1)))
    positions: I64 = np.maximum(last[offsets[1:]], offsets[:-1] - 1)
    return positions


def _suffixes(offsets: I64, starts: I64) -> tuple[I64, NDArray[np.bool_]]:
    """Remove the items before `starts` from each row. Return the new offsets and a mask of the remaining items."""
    is_retained = np.arange(offsets[-1]) >= np.repeat(starts, np.diff(offsets))
    return np.append(0, np.cumsum(offsets[1:] - starts)), is_retained
