"""Small edits to an encoded pprof message that leave its other bytes unchanged."""

from collections.abc import Callable, Sequence

import numpy as np

from ingest.profiles.pprof import encode_kernels, rewrite_kernels
from ingest.profiles.pprof.decode import DecodedProfile
from ingest.profiles.pprof.encode import scalar_fields
from ingest.profiles.pprof.message import SampleColumns
from ingest.profiles.stacks.columns import U8, SampleType

_FUNCTION_FIELD, _FUNCTION_TAG = 5, 0x2A
_SAMPLE_TYPE_TAG, _PERIOD_TYPE_TAG = 0x0A, 0x5A
#: Field numbers of the sample types, samples, period type and period.
_SAMPLE_FIELDS = (1, 2, 11, 12)
_NAME, _FILENAME = 1, 3
#: Maximum size in bytes of a string's tag and length, and of a function record (tag, length and five tagged numbers).
_STRING_FRAME, _FUNCTION_BYTES = 11, 6 * 11


def with_time(data: bytes, time_ns: int) -> bytes:
    """Return the message with a new timestamp.

    The timestamp field is simply appended, because the last occurrence of a protobuf field wins.
    """
    return data + scalar_fields(time_ns, 0, 0)


def has_field(raw: U8, number: int) -> bool:
    """Return whether a well-formed message has a field with this number."""
    return bool(rewrite_kernels.copy_without(raw, number, np.empty(len(raw), np.uint8)) < len(raw))


def with_function_names(data: bytes, decoded: DecodedProfile, rename: Callable[[str, str], str]) -> bytes:
    """Return the message with each function renamed to ``rename(name, filename)``.

    ``decoded`` must be the decoded form of ``data``. New names are appended to the string table.
    """
    functions = decoded.functions.copy()
    fresh: dict[str, int] = {}
    cache: dict[tuple[int, int], int] = {}
    for row in range(len(functions)):
        key = (int(functions[row, _NAME]), int(functions[row, _FILENAME]))
        if key not in cache:
            old = decoded.string(key[0])
            new = rename(old, decoded.string(key[1]))
            cache[key] = key[0] if new == old else fresh.setdefault(new, len(decoded.strings) + len(fresh))
        functions[row, _NAME] = cache[key]
    strings = _strings(list(fresh))
    out = np.empty(len(data) + len(functions) * _FUNCTION_BYTES, np.uint8)
    position = rewrite_kernels.copy_without(decoded.raw, _FUNCTION_FIELD, out[: len(data)])
    records = np.ascontiguousarray(functions).view(np.uint64)
    position = encode_kernels.write_records(out, position, _FUNCTION_TAG, records)
    return out[:position].tobytes() + strings


def without_samples(raw: U8) -> bytes:
    """Return the message without its samples, sample types and sampling period."""
    for field in _SAMPLE_FIELDS:
        out = np.empty(len(raw), np.uint8)
        raw = out[: rewrite_kernels.copy_without(raw, field, out)]
    return raw.tobytes()


def with_samples(
    data: bytes,
    string_count: int,
    sample_types: Sequence[SampleType],
    period_type: SampleType,
    period: int,
    samples: SampleColumns,
    texts: Sequence[str],
) -> bytes:
    """Add samples to a message returned by :func:`without_samples`.

    ``texts`` are appended to the message's string table, whose current length is ``string_count``. Labels may refer to
    both old and new strings. Location index ``i`` is written as id ``i + 1``.
    """
    names = [text for kind in (*sample_types, period_type) for text in (kind.name, kind.unit)]
    first = string_count + len(texts)
    types = np.arange(first, first + len(names), dtype=np.uint64).reshape(-1, 2)
    count, refs, labels = samples.values.shape[1], len(samples.location), len(samples.label_key)
    out = np.empty(
        (len(types) + count) * 3 * _STRING_FRAME + refs * 5 + samples.values.size * 10 + labels * 2 * _STRING_FRAME,
        np.uint8,
    )
    position = encode_kernels.write_records(out, 0, _SAMPLE_TYPE_TAG, types[:-1])
    position = encode_kernels.write_message_samples(
        out,
        position,
        samples.location_offsets,
        samples.location,
        samples.values,
        samples.label_offsets,
        samples.label_key,
        samples.label_str,
    )
    position = encode_kernels.write_records(out, position, _PERIOD_TYPE_TAG, types[-1:])
    return data + out[:position].tobytes() + _strings([*texts, *names]) + scalar_fields(0, 0, period)


def _strings(texts: Sequence[str]) -> bytes:
    """Encode strings as string table entries to append to a message."""
    encoded = [text.encode("utf-8", "replace") for text in texts]
    offsets = np.zeros(len(encoded) + 1, np.int64)
    np.cumsum([len(text) for text in encoded], out=offsets[1:])
    joined = np.frombuffer(b"".join(encoded), np.uint8)
    out = np.empty(len(joined) + len(encoded) * _STRING_FRAME, np.uint8)
    return out[: encode_kernels.write_strings(out, 0, offsets, joined)].tobytes()
