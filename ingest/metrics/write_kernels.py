"""Kernels that decode the series of a ``prometheus.WriteRequest`` into columns of labels and samples.

The wire format rules are those of :mod:`ingest.profiles.pprof.varint_kernels`. Fields with an unexpected wire type are
skipped.
"""

from typing import Any

import numpy as np
from numba import types
from numba.core import cgutils
from numba.extending import intrinsic

from ingest.jit.decorators import checked_kernel
from ingest.jit.leaf import leaf
from ingest.profiles.formats.field_kernels import BEGIN, END, FIRST, MESSAGE, TABLE_ROWS, TAG
from ingest.profiles.pprof.varint_kernels import (
    BAD_LENGTH,
    BYTES,
    FIXED64,
    LOW,
    VARINT,
    read_length,
    read_tag,
    read_varint,
    skip_field,
)
from ingest.profiles.stacks.columns import I64, U8, U64

#: What :func:`read_series` counts: samples, bytes of all keys, and fields that are neither labels nor samples.
SAMPLES, KEY_BYTES, OTHERS = range(3)
#: Tags of the fields of a series and of a sample.
_LABEL, _SAMPLE = 1 << 3 | BYTES, 2 << 3 | BYTES
_VALUE, _TIME = 1 << 3 | FIXED64, 2 << 3 | VARINT


def _copy_bytes_intrinsic(typing_context: Any, source: Any, start: Any, size: Any, target: Any, index: Any) -> Any:
    """Copy ``size`` bytes between uint8 arrays with memcpy, without bounds checks. A loop is twenty times slower."""

    def generate(context: Any, builder: Any, signature: Any, arguments: Any) -> Any:
        views = [context.make_array(signature.args[at])(context, builder, arguments[at]) for at in (0, 3)]
        begin, end = builder.gep(views[0].data, [arguments[1]]), builder.gep(views[1].data, [arguments[4]])
        cgutils.raw_memcpy(builder, end, begin, arguments[2], 1)  # type: ignore[no-untyped-call]
        return context.get_dummy_value()

    return types.void(source, types.int64, types.int64, target, types.int64), generate


copy_bytes: Any = intrinsic(_copy_bytes_intrinsic)


@leaf
@checked_kernel
def read_sample(raw: U8, position: int, end: int, index: Any, times_ms: I64, values: U64) -> Any:
    """Decode one sample into slot ``index``; missing fields are 0. Return a negative status if it is malformed."""
    time_ms, value = np.int64(0), np.uint64(0)
    while position < end:
        tag = read_tag(raw, position, end)
        if tag < 0:
            return tag
        position = tag >> 32
        if tag & LOW == _TIME:
            number, position = read_varint(raw, position, end)
            time_ms = np.int64(number)
        elif tag & LOW == _VALUE:
            if end - position < 8:
                return -BAD_LENGTH
            value = np.uint64(0)
            for byte in range(7, -1, -1):
                value = value << np.uint64(8) | np.uint64(raw[position + byte])
            position += 8
        else:
            position = skip_field(raw, position, end, tag & 7)
        if position < 0:
            return position
    if index < len(times_ms):
        times_ms[index], values[index] = time_ms, value
    return 0


@leaf
@checked_kernel
def read_series(
    raw: U8, starts: I64, ends: I64, counts: I64,
    keys: U8, key_ends: I64, sample_ends: I64, times_ms: I64, values: U64, others: I64,
) -> Any:  # fmt: skip
    """Decode the series at ``raw[start:end]``. Return a negative status if a series is malformed.

    A series' key is the raw bytes of its label fields, including their protobuf tags. ``others`` receives the remaining
    length-delimited fields, int64[TABLE_ROWS, n] as in :mod:`ingest.profiles.formats.field_kernels`. Items that do not
    fit in the output arrays are not written, but are still counted in ``counts`` (int64[3]).
    """
    samples = key_bytes = other = np.int64(0)
    for series in range(len(starts)):
        position, end = starts[series], ends[series]
        key_start = key_end = np.int64(0)
        while position < end:
            begin = position
            tag = read_tag(raw, position, end)
            if tag < 0:
                return tag
            position = tag >> 32
            if tag & 7 != BYTES:
                position = skip_field(raw, position, end, tag & 7)
                if position < 0:
                    return position
                continue
            span = read_length(raw, position, end)
            if span < 0:
                return span
            first, position = span & LOW, span >> 32
            if tag & LOW == _LABEL:
                key_start, key_end = key_start if key_end else begin, position
            elif tag & LOW == _SAMPLE:
                status = read_sample(raw, first, position, samples, times_ms, values)
                if status < 0:
                    return status
                samples += 1
            else:
                if other < others.shape[1]:
                    others[MESSAGE, other], others[TAG, other] = series, tag & LOW
                    others[BEGIN, other], others[FIRST, other], others[END, other] = begin, first, position
                other += 1
        size = key_end - key_start
        if key_bytes + size <= len(keys):
            copy_bytes(raw, key_start, size, keys, key_bytes)
        key_bytes += size
        key_ends[series], sample_ends[series] = key_bytes, samples
    counts[SAMPLES], counts[KEY_BYTES], counts[OTHERS] = samples, key_bytes, other
    return 0


def warm_up() -> None:
    """Compile the kernels for the dtypes used in production."""
    raw, number, bits = np.frombuffer(b"", np.uint8), np.zeros(0, np.int64), np.zeros(0, np.uint64)
    keys, others = np.zeros(0, np.uint8), np.zeros((TABLE_ROWS, 0), np.int64)
    read_sample(raw, 0, 0, 0, number, bits)
    read_series(raw, number, number, np.zeros(3, np.int64), keys, number, number, number, bits, others)
