"""Converts an uploaded pprof file so that the profile looks the same as in ``go tool pprof``.

Times are converted to nanoseconds, and ``drop_frames`` and ``keep_frames`` are applied. Pushed profiles skip this step:
they take the distributor's fast path, and queries depend on their existing profile types.
"""

from __future__ import annotations

import re
from dataclasses import replace

import numpy as np
import re2
from numpy.typing import NDArray

from ingest.profiles.formats.converted import ConvertedProfile
from ingest.profiles.formats.errors import ConversionError, malformed
from ingest.profiles.formats.message_fields import Fields, MalformedMessageError
from ingest.profiles.formats.metric_name import sample_types_of
from ingest.profiles.formats.pprof_upload import lacks_time, profile_name, read_pprof
from ingest.profiles.formats.stack_table import MAX_VALUE
from ingest.profiles.labels.labels import LABEL_NAME
from ingest.profiles.limits import Limits
from ingest.profiles.pprof import wire_kernels as wire
from ingest.profiles.pprof.decode import DecodedProfile, decode_pprof
from ingest.profiles.pprof.message import (
    FunctionColumns,
    LocationColumns,
    MappingColumns,
    PprofMessage,
    SampleColumns,
    StringTable,
    encode_message,
)
from ingest.profiles.pprof.rewrite import has_field, with_time
from ingest.profiles.pprof.varint_kernels import VARINT
from ingest.profiles.reasons import Rejection
from ingest.profiles.stacks.columns import I64, U32, SampleType
from ingest.profiles.validate import check_profile
from ingest.time_units import NS_PER_HOUR, NS_PER_MINUTE, NS_PER_SECOND

_DROP_FRAMES, _KEEP_FRAMES = 7, 8
_NANOSECONDS = "nanoseconds"
#: pprof's spellings of time units, in lower case and singular.
_UNIT_NS = {
    **dict.fromkeys(("ns", "nanosecond"), 1),
    **dict.fromkeys(("us", "µs", "μs", "microsecond"), 1_000),
    **dict.fromkeys(("ms", "millisecond"), 1_000_000),
    **dict.fromkeys(("s", "sec", "second"), NS_PER_SECOND),
    "minute": NS_PER_MINUTE,
    **dict.fromkeys(("hr", "hour"), NS_PER_HOUR),
}
#: Extracts the part of a name that pprof matches against ``drop_frames``: the name without a leading dot and without
#: its argument list.
_BARE_NAME = re.compile(r"\.?((?:\(anonymous namespace\)|operator\(\)|[^(])*)")

#: Sample types that Go accumulates from the start of the process, each with the endpoint that returns a delta instead.
_SINCE_START = {
    ("alloc_objects", "alloc_space", "inuse_objects", "inuse_space"): ("alloc_space and alloc_objects", "allocs"),
    ("contentions", "delay"): ("contentions and delay", "mutex"),
}


def describe_pprof(data: bytes, limits: Limits) -> tuple[str, tuple[str, ...]] | Rejection:
    """Return a profile's name and notes, or a rejection if the profile cannot be read.

    Used for profiles that are stored unchanged.
    """
    try:
        decoded = _decoded(read_pprof(data, limits))
        name = profile_name(decoded, {})
    except ConversionError as error:
        return error.rejection
    return name, _since_start_notes(decoded, name)


def convert_pprof_file(data: bytes, limits: Limits, now_ns: int) -> ConvertedProfile:
    """Convert a pprof file, which may be gzipped. A profile without a timestamp gets `now_ns`. Raises
    ConversionError.
    """
    plain = read_pprof(data, limits)
    decoded = _decoded(plain)
    name = profile_name(decoded, {})
    types = [SampleType(*map(decoded.string, row)) for row in decoded.types.tolist()]
    drop, keep = _frame_filters(plain, decoded)
    notes = _since_start_notes(decoded, name)
    pruned = 0
    if drop or any(_in_nanoseconds(one)[0] != one for one in types):
        message = _with_nanoseconds(_message_of(decoded, types, limits))
        if drop:
            names = [decoded.string(index) for index in message.functions.name.tolist()]
            message, pruned = _pruned(message, _dropped_functions(names, drop, keep))
        plain = encode_message(message)
    if lacks_time(decoded):
        plain = with_time(plain, now_ns)
    return ConvertedProfile(
        ((LABEL_NAME, name),), plain, {"stack_ends_in_drop_frames": pruned} if pruned else {}, notes
    )


def _decoded(plain: bytes) -> DecodedProfile:
    decoded = decode_pprof(plain)
    if isinstance(decoded, Rejection):
        raise ConversionError(decoded)
    return decoded


def _since_start_notes(decoded: DecodedProfile, name: str) -> tuple[str, ...]:
    """Return a warning if the profile's values seem to be cumulative since the process started.

    Such a profile is not rejected, because the delta profiles of godeltaprof cannot be distinguished from cumulative
    profiles.
    """
    found = _SINCE_START.get(tuple(sample_types_of(decoded)))
    if found is None or decoded.header[wire.DURATION_NANOS] > 0:
        return ()
    values, endpoint = found[0], name if name == "block" else found[1]
    return (
        f"This profile has no duration. Go's /debug/pprof counts {values} since the process started, so "
        "repeated uploads count the same values again. To upload repeatedly, fetch "
        f"/debug/pprof/{endpoint}?seconds=30, or use godeltaprof or a Pyroscope agent, which send "
        "differences.",
    )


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


def _message_of(decoded: DecodedProfile, types: list[SampleType], limits: Limits) -> PprofMessage:
    """Convert a decoded profile to columns.

    A reference to an undefined id is converted to an out-of-range index, so that validation still detects it.
    """
    checked = check_profile(decoded, replace(limits, reject_older_than_ns=0, reject_newer_than_ns=0), 0)
    if isinstance(checked, Rejection):
        raise ConversionError(checked)
    decoded, header = checked.decoded, decoded.header.tolist()
    mappings, locations, functions = decoded.mappings.T, decoded.locations[:-1].T, decoded.functions.T
    u32, u64 = np.uint32, np.uint64
    return PprofMessage(
        sample_types=tuple(types),
        period_type=SampleType(decoded.string(header[wire.PERIOD_TYPE]), decoded.string(header[wire.PERIOD_UNIT])),
        period=header[wire.PERIOD],
        time_ns=header[wire.TIME_NANOS],
        duration_ns=header[wire.DURATION_NANOS],
        strings=StringTable.of([decoded.string(index) for index in range(len(decoded.strings))]),
        functions=FunctionColumns(
            functions[1].astype(u32), functions[2].astype(u32), functions[3].astype(u32), functions[4].copy()
        ),
        mappings=MappingColumns(*mappings[1:4].astype(u64, order="C"), *mappings[4:].astype(u32, order="C")),
        locations=LocationColumns(
            mapping=np.where(locations[1] == 0, 0, _indexes(mappings[0], locations[1]) + 1).astype(u32),
            address=locations[2].astype(u64),
            line_offsets=decoded.locations[:, 4].copy(),
            line_function=_indexes(functions[0], decoded.lines[:, 0]),
            line_number=decoded.lines[:, 1].copy(),
        ),
        samples=SampleColumns(
            location_offsets=decoded.samples[:, 0].copy(),
            location=_indexes(locations[0], decoded.refs),
            values=decoded.values.reshape(-1, len(types)).T,
            label_offsets=decoded.samples[:, 2].copy(),
            label_key=decoded.labels[:, 0].astype(u32),
            label_str=decoded.labels[:, 1].astype(u32),
        ),
    )


def _indexes(ids: I64, wanted: I64) -> U32:
    """Return the position of each wanted id in `ids`, or `len(ids)` if it is missing."""
    order = np.append(np.argsort(ids, kind="stable"), len(ids))
    found = order[np.searchsorted(ids[order[:-1]], wanted)]
    return np.where(np.append(ids, 0)[found] == wanted, found, len(ids)).astype(np.uint32)


def _in_nanoseconds(kind: SampleType) -> tuple[SampleType, int]:
    """Convert a time sample type to nanoseconds. Return the new type and the factor for its values.

    Other sample types are returned unchanged.
    """
    unit = kind.unit.lower()
    factor = _UNIT_NS.get(unit.removesuffix("s") if len(unit) > 2 else unit)
    return (SampleType(kind.name, _NANOSECONDS), factor) if factor else (kind, 1)


def _with_nanoseconds(message: PprofMessage) -> PprofMessage:
    types, factors = zip(*map(_in_nanoseconds, message.sample_types), strict=True)
    period_type, period_factor = _in_nanoseconds(message.period_type)
    scale = np.array(factors, np.int64)[:, None]
    values = message.samples.values
    is_too_large = (values > MAX_VALUE // scale) | (values < -(MAX_VALUE // scale))
    if is_too_large.any() or abs(message.period * period_factor) > MAX_VALUE:
        raise malformed("a time value does not fit into 64 bits when it is converted to nanoseconds")
    return replace(
        message,
        sample_types=types,
        period_type=period_type,
        period=message.period * period_factor,
        samples=replace(message.samples, values=values * scale),
    )


def _dropped_functions(names: list[str], drop: str, keep: str) -> NDArray[np.bool_]:
    """Return a mask of the dropped functions. The mask has an extra False entry at the end, for undefined functions."""
    options = re2.Options()
    options.log_errors = False
    try:
        is_dropped, is_retained = (re2.compile(text, options).fullmatch for text in (drop, keep))
    except re2.error:
        raise malformed(
            f"drop_frames {drop[:100]!r} or keep_frames {keep[:100]!r} is not a regular expression"
        ) from None
    bare_names = (found[1] for found in map(_BARE_NAME.match, names) if found)
    return np.array([*(bool(name and is_dropped(name) and not is_retained(name)) for name in bare_names), False])


def _pruned(message: PprofMessage, is_dropped: NDArray[np.bool_]) -> tuple[PprofMessage, int]:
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
    found: I64 = np.maximum(last[offsets[1:]], offsets[:-1] - 1)
    return found


def _suffixes(offsets: I64, starts: I64) -> tuple[I64, NDArray[np.bool_]]:
    """Remove the items before `starts` from each row. Return the new offsets and a mask of the remaining items."""
    is_retained = np.arange(offsets[-1]) >= np.repeat(starts, np.diff(offsets))
    return np.append(0, np.cumsum(offsets[1:] - starts)), is_retained
