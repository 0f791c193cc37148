"""Packs and unpacks the body of a record: columns grouped by width and transposed into byte planes.

The 8-byte, 4-byte and 1-byte columns are concatenated into three blocks. The two wide blocks are stored as byte planes:
first the lowest byte of every word, then the next, and so on. Counts, indexes and offsets are small, so the upper
planes are mostly zeros and compress very well. On recorded profiles this makes a record about a fifth smaller and zstd
about a third faster. Unpacking also yields the new, writable, aligned arrays that the kernels need.

Within a block, columns that index the same table are adjacent, so that one comparison checks them all.
``docs/record.md`` lists every column.
"""

import struct
import sys
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import accumulate
from operator import mul
from typing import Any, NamedTuple

import numpy as np

from ingest.profiles.record.body_kernels import FAULTS, unpack_words
from ingest.profiles.stacks.columns import I64, U8, U32, U64, Symbols
from ingest.profiles.stacks.packed import PackedSymbols

if sys.byteorder != "little":  # pragma: no cover - columns are stored as they lie in memory
    raise ImportError("records are little-endian and this machine is not")

#: Maximum body size, checked before anything is allocated. The default limits allow bodies of less than 100 MiB.
MAX_BODY_BYTES = 512 << 20

# Limits on the parts that become individual Python objects.
MAX_GROUPS = 1 << 16
MAX_TEXTS = 1 << 20
MAX_REFS = 1 << 22


#: Number of counts in a record header.
HEADER_COUNTS = 14


class RecordError(Exception):
    """A record is truncated, corrupt, inconsistent or of an unknown version."""


class Counts(NamedTuple):
    """The column lengths, which determine the size of the body. Each is an unsigned 32-bit number."""

    strings: int
    string_bytes: int
    functions: int
    mappings: int
    locations: int
    lines: int
    nodes: int
    samples: int
    values: int
    spans: int
    groups: int
    texts: int
    text_bytes: int
    refs: int
    #: Number of 64-bit trace id halves: two per sample in version 2. Derived, so it is not stored in the header.
    traces: int = 0

    @property
    def widths(self) -> tuple[tuple[int, ...], tuple[int, ...], tuple[int, ...]]:
        """Three tuples of column lengths, for the 8-byte, 4-byte and 1-byte columns. Each tuple is in column order."""
        (
            strings, string_bytes, functions, mappings, locations, lines, nodes, samples, values, spans, groups, texts,
            text_bytes, refs, traces,
        ) = self  # fmt: skip
        widths_8 = (
            strings + 1,  # string_offsets
            locations + 1,  # location_line_offsets
            functions,  # function_start_line
            lines,  # line_number
            mappings,  # mapping_start
            mappings,  # mapping_limit
            mappings,  # mapping_offset
            locations,  # location_address
            values,
            spans,
            traces,
            3 * groups,  # times, durations, periods
        )
        widths_4 = (  # the first five columns hold string indexes
            functions,  # function_name
            functions,  # function_system_name
            functions,  # function_filename
            mappings,  # mapping_filename
            mappings,  # mapping_build_id
            mappings,  # mapping_flags
            locations,  # location_mapping
            lines,  # line_function
            nodes,  # node_parent
            nodes,  # node_location
            samples,  # sample_node
            4 * groups,  # labels, sample types, samples and spans of each group
            texts,  # text lengths
            refs,
        )
        return widths_8, widths_4, (string_bytes, locations, text_bytes, 16 * groups)

    @property
    def header(self) -> tuple[int, ...]:
        """The counts that are stored in the header."""
        return self[:HEADER_COUNTS]

    @property
    def body_bytes(self) -> int:
        """Size of the body before compression."""
        return _FIXED_BYTES + int(sum(map(mul, self, _COUNT_BYTES, strict=False)))


def _size_bytes(counts: Counts) -> int:
    return sum(width * sum(lengths) for width, lengths in zip((8, 4, 1), counts.widths, strict=True))


#: The size of a body is linear in its counts.
_FIXED_BYTES = _size_bytes(Counts._make([0] * len(Counts._fields)))
_COUNT_BYTES = [
    _size_bytes(Counts._make(row)) - _FIXED_BYTES for row in np.eye(len(Counts._fields), dtype=int).tolist()
]


#: Binary layout of the counts in a record header.
COUNTS = struct.Struct(f"<{HEADER_COUNTS}I")


@dataclass(frozen=True, slots=True)
class RecordContent:
    """The content of a body: the symbols and the raw columns of the groups, as described in ``docs/record.md``."""

    symbols: Symbols
    values: I64
    spans: U64
    traces: U64  #: uint64[2 n] in version 2: both halves of the trace id of each sample
    group_words: I64  #: int64[3G]: all times, all durations, all periods
    sample_node: U32
    group_counts: U32  #: uint32[4G]: for each group, its number of labels, sample types, samples and spans
    text_lengths: U32
    refs: U32
    text_bytes: U8
    profile_ids: U8  #: uint8[16G]


class SampleColumns(NamedTuple):
    """Columns of :class:`RecordContent` for the samples of all groups."""

    values: I64
    spans: U64
    traces: U64
    group_words: I64
    sample_node: U32
    group_counts: U32
    profile_ids: U8


class TextColumns(NamedTuple):
    """Columns of :class:`RecordContent` for the tenant, and for the labels and types of all groups."""

    text_lengths: U32
    refs: U32
    text_bytes: U8


def pack_body(content: RecordContent, counts: Counts) -> U8:
    """Return the body as a new array of ``counts.body_bytes`` bytes.

    Raises ``ValueError`` if the length or width of a column does not match ``counts``.
    """
    c, s = content, content.symbols
    words_8 = _concatenate(
        [
            s.string_offsets, s.location_line_offsets, s.function_start_line, s.line_number, s.mapping_start,
            s.mapping_limit, s.mapping_offset, s.location_address, c.values, c.spans, c.traces, c.group_words,
        ]
    )  # fmt: skip
    words_4 = _concatenate(
        [
            s.function_name, s.function_system_name, s.function_filename, s.mapping_filename, s.mapping_build_id,
            s.mapping_flags, s.location_mapping, s.line_function, s.node_parent, s.node_location, c.sample_node,
            c.group_counts, c.text_lengths, c.refs,
        ]
    )  # fmt: skip
    single = _concatenate([s.string_bytes, s.location_folded, c.text_bytes, c.profile_ids])
    n8, n4, n1 = map(sum, counts.widths)
    if len(words_8) != 8 * n8 or len(words_4) != 4 * n4 or len(single) != n1:
        raise ValueError("the columns do not have the types and lengths of the columnar model")
    body = np.empty(8 * n8 + 4 * n4 + n1, np.uint8)
    _transpose(np.frombuffer(words_8, np.uint8).reshape(n8, 8).T, body[: 8 * n8].reshape(8, n8))
    _transpose(np.frombuffer(words_4, np.uint8).reshape(n4, 4).T, body[8 * n8 : 8 * n8 + 4 * n4].reshape(4, n4))
    body[8 * n8 + 4 * n4 :] = np.frombuffer(single, np.uint8)
    return body


def _transpose(planes: U8, target: U8) -> None:
    """Copy ``planes`` to ``target`` one plane at a time, which is twice as fast as copying a transposed
    array at once.
    """
    for source, plane in zip(planes, target, strict=True):
        plane[:] = source


def _concatenate(columns: Iterable[Any]) -> bytes:
    """Concatenate contiguous arrays as bytes. Typed as Any because arrays only type-check as buffers from
    Python 3.12.
    """
    return b"".join(columns)


def unpack_body(body: U8, counts: Counts) -> RecordContent:
    """Return the columns of a body as writable, contiguous arrays, with every index and offset checked.

    ``body`` has exactly ``counts.body_bytes`` bytes. If it is writable, the 1-byte columns are views into it. Raises
    :class:`RecordError`.
    """
    symbols, samples, texts = unpack_packed(body, counts)
    return RecordContent(symbols=symbols.columns(), **samples._asdict(), **texts._asdict())


def unpack_packed(body: U8, counts: Counts) -> tuple[PackedSymbols, SampleColumns, TextColumns]:
    """Like :func:`unpack_body`, but leave the symbol columns packed."""
    widths_8, widths_4, widths_1 = counts.widths
    words, halves = np.empty(sum(widths_8), np.uint64), np.empty(sum(widths_4), np.uint32)
    if not body.flags.writeable:
        body = body.copy()  # the kernel is compiled for writable arrays
    fault = unpack_words(body, widths_8 + widths_4 + widths_1, words, halves)
    if fault:
        raise RecordError(FAULTS[fault])
    singles = body[8 * len(words) + 4 * len(halves) :]
    # Each of these is the offset at which a column starts.
    *_, values, spans, traces, group_words, _ = accumulate(widths_8)
    *_, sample_node, group_counts, text_lengths, refs, _ = accumulate(widths_4)
    _, text_bytes, profile_ids, _ = accumulate(widths_1)
    signed = words.view(np.int64)
    samples = SampleColumns(
        signed[values:spans],
        words[spans:traces],
        words[traces:group_words],
        signed[group_words:],
        halves[sample_node:group_counts],
        halves[group_counts:text_lengths],
        singles[profile_ids:],
    )
    texts = TextColumns(halves[text_lengths:refs], halves[refs:], singles[text_bytes:profile_ids])
    return PackedSymbols(words, halves, singles, counts[:7]), samples, texts


def first_text(body: U8, counts: Counts) -> bytes:
    """Return the first string of a body without unpacking the rest.

    ``body`` has exactly ``counts.body_bytes`` bytes. Raises :class:`RecordError` if the string is missing or invalid.
    """
    widths_8, widths_4, widths_1 = counts.widths
    n8, n4 = sum(widths_8), sum(widths_4)
    singles = 8 * n8 + 4 * n4
    lengths, texts = _slices(widths_4)[12], _slices(widths_1)[2]
    if not counts.texts:
        raise RecordError("there is no text")
    length = int.from_bytes(body[8 * n8 : singles].reshape(4, n4)[:, lengths.start].tobytes(), "little")
    if length > counts.text_bytes:
        raise RecordError("the text lengths do not add up to the size of the text column")
    return body[singles + texts.start : singles + texts.start + length].tobytes()


def check_counts(counts: Counts) -> int:
    """Return the body size for these counts. Raises :class:`RecordError` if they are invalid or exceed the limits."""
    if not (counts.strings and counts.mappings and counts.nodes):
        raise RecordError("a sentinel is missing: string 0, mapping 0 or the root")
    if counts.groups > MAX_GROUPS or counts.texts > MAX_TEXTS or counts.refs > MAX_REFS:
        raise RecordError(
            f"the record has too many groups ({counts.groups}), texts ({counts.texts}) or references ({counts.refs})"
        )
    body_bytes = counts.body_bytes
    if body_bytes > MAX_BODY_BYTES:
        raise RecordError(f"a body of {body_bytes} bytes is over {MAX_BODY_BYTES}")
    return body_bytes


def _slices(widths: Sequence[int]) -> list[slice]:
    """Return the slice of each column in a block, given their lengths."""
    ends = list(accumulate(widths))
    return list(map(slice, [0, *ends], ends, strict=False))


def cut(raw: bytes, lengths: Iterable[int]) -> Iterator[bytes]:
    """Split ``raw`` into consecutive pieces with the given lengths. The caller has checked that the pieces fit."""
    start = 0
    for length in lengths:
        yield raw[start : start + length]
        start += length
