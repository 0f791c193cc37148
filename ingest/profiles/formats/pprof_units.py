"""Converts the times of a pprof file to nanoseconds.

The unit is part of a profile type. A file in another time unit is stored under both types: its own, which Pyroscope and
the push protocol give it, and the one in nanoseconds, which pages and reports read.
"""

from dataclasses import replace

import numpy as np

from ingest.profiles.formats.errors import ConversionError, malformed
from ingest.profiles.formats.stack_table import MAX_VALUE
from ingest.profiles.limits import Limits
from ingest.profiles.pprof import wire_kernels as wire
from ingest.profiles.pprof.decode import DecodedProfile
from ingest.profiles.pprof.message import (
    FunctionColumns,
    LocationColumns,
    MappingColumns,
    PprofMessage,
    SampleColumns,
    StringTable,
    encode_message,
)
from ingest.profiles.reasons import Rejection
from ingest.profiles.stacks.columns import I64, U32, SampleType
from ingest.profiles.validate import check_profile
from phlareweb.common.time_units import NS_PER_HOUR, NS_PER_MINUTE, NS_PER_SECOND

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


def has_other_time_unit(decoded: DecodedProfile) -> bool:
    """Return whether a sample type measures time in a unit other than ``nanoseconds``."""
    return any(_in_nanoseconds(value_type)[0] != value_type for value_type in _types_of(decoded))


def nanosecond_alternates(decoded: DecodedProfile, limits: Limits) -> tuple[bytes, ...]:
    """Return the alternates of a profile that is stored unchanged. There are none if it cannot be converted."""
    if not has_other_time_unit(decoded):
        return ()
    try:
        message = message_of(decoded, limits)
        return alternates(message, with_nanoseconds(message))
    except ConversionError:
        return ()


def alternates(stored: PprofMessage, other: PprofMessage) -> tuple[bytes, ...]:
    """Encode ``other`` without the profile types that ``stored`` has too, which would otherwise be counted twice."""
    shared = stored.sample_types if stored.period_type == other.period_type else ()
    rows = {kind: row for row, kind in enumerate(other.sample_types) if kind not in shared}
    if not rows:
        return ()
    samples = replace(other.samples, values=other.samples.values[list(rows.values())])
    return (encode_message(replace(other, sample_types=tuple(rows), samples=samples)),)


def _types_of(decoded: DecodedProfile) -> list[SampleType]:
    return [SampleType(*map(decoded.string, row)) for row in decoded.types.tolist()]


def message_of(decoded: DecodedProfile, limits: Limits) -> PprofMessage:
    """Convert a decoded profile to columns.

    A reference to an undefined id is converted to an out-of-range index, so that validation still detects it.
    """
    checked = check_profile(decoded, replace(limits, reject_older_than_ns=0, reject_newer_than_ns=0), 0)
    if isinstance(checked, Rejection):
        raise ConversionError(checked)
    decoded, header = checked.decoded, decoded.header.tolist()
    mappings, locations, functions = decoded.mappings.T, decoded.locations[:-1].T, decoded.functions.T
    types = _types_of(decoded)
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


def with_nanoseconds(message: PprofMessage) -> PprofMessage:
    """Return the profile with all times in nanoseconds. Raises ConversionError."""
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
