"""The binary record format for sending profiles to ingesters, storing them in the WAL and returning query results.

A *push record* contains one decoded profile of one tenant, with its groups. A *stack profile record* contains one
merged query result. Both consist of an 80-byte header, a body of columns
(:mod:`ingest.profiles.record.record_columns`), and zero padding to a multiple of 8 bytes::

    offset  bytes  field
         0      4  magic: PWRP push record, PWRS stack profile record
         4      2  version: 1; a push record adds 1 if its samples have trace ids, and 2 if it has label sets
         6      2  flags: bit 0 is set if the body is a zstd frame
         8      4  stored body size, without the padding
        12      4  CRC-32 of everything else: header without this field, stored body, padding
        16      8  time of receipt, nanoseconds since the epoch (0 in a stack profile record)
        24     56  fourteen counts that determine the lengths of all columns
        80         stored body, padding

All numbers are little-endian. A record includes its length, so records can be concatenated (:func:`iter_records`).
Decoded records can be trusted: every offset and index is checked, any corruption raises :class:`RecordError`, and
sizes are checked before anything is allocated. ``docs/record.md`` has the full layout.

Each profile of an upload is its own record, because it has its own id, limits and replicas. One record per upload would
save some of the interpreter's time. LZ4 in place of zstd would save 2 % of the CPU time, for a WAL that is 12 % larger.

Records use zstd, whose frames state their size before decompression.
"""

import itertools
import struct
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from operator import attrgetter
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
from isal.isal_zlib import crc32

from ingest.profiles.labels.sample_labels import BETWEEN_SETS, LabelSet, decode_label_sets
from ingest.profiles.record.body_kernels import FAULTS
from ingest.profiles.record.group_kinds import Kind, read_kinds
from ingest.profiles.record.record_columns import (
    COUNTS,
    HEADER_COUNTS,
    Counts,
    RecordContent,
    RecordError,
    SampleColumns,
    TextColumns,
    check_counts,
    first_text,
    pack_body,
    unpack_body,
    unpack_packed,
)
from ingest.profiles.stacks.columns import (
    I64,
    U8,
    U32,
    U64,
    ProfileGroup,
    StackProfile,
    Symbols,
    no_traces,
)
from ingest.profiles.stacks.packed import PackedSymbols

Buffer = bytes | bytearray | memoryview

PUSH_MAGIC = b"PWRP"
STACK_PROFILE_MAGIC = b"PWRS"
#: Magic of a metric samples record, which has the same header layout; see :mod:`ingest.storage.metrics.record`.
SAMPLES_MAGIC = b"PWRM"
#: Version of a metric samples record with native histograms.
HISTOGRAMS_VERSION = 2
VERSION = 1
#: Version of a push record with trace ids. Other records are written as version 1.
TRACES_VERSION = 2
#: Versions of a push record whose groups belong to one profile and series, without and with trace ids.
LABEL_SETS_VERSION, LABEL_SETS_TRACES_VERSION = 3, 4

_FLAG_ZSTD = 1
_START = struct.Struct("<4sHHI")
_CRC = struct.Struct("<I")
_RECEIVED = struct.Struct("<q")
_CRC_END = _START.size + _CRC.size
HEADER_BYTES = _CRC_END + _RECEIVED.size + COUNTS.size

# Smaller bodies are not worth the time of a zstd call.
_MIN_ZSTD_BYTES = 512

# Negative levels skip the Huffman coding of literals. Compared with level 1, a record is 6 % larger, and takes a fifth
# less time to compress and to decompress, which every replica does.
_ZSTD = pa.Codec("zstd", compression_level=-1)
_NO_U64 = np.zeros(0, np.uint64)
_NO_I64 = np.zeros(0, np.int64)
_NO_U32 = np.zeros(0, np.uint32)
_NO_U8 = np.zeros(0, np.uint8)
_NO_TRACES = no_traces()
_ENCODED = attrgetter("encoded")


class UnknownRecordError(RecordError):
    """A record has a magic, a version or flags that this release does not know."""


class PackedPush(NamedTuple):
    """A push record in the form that an ingester's in-memory head consumes: packed columns, without an object per
    group.
    """

    tenant: str
    symbols: Symbols | PackedSymbols
    kinds: tuple[Kind, ...]  #: one per profile id
    profile_ids: tuple[bytes, ...]
    times_ns: tuple[int, ...]
    samples: SampleColumns
    label_sets: tuple[LabelSet, ...] = ()  #: one per group if the groups share their profile id


@dataclass(frozen=True, slots=True)
class PushRecord:
    """A decoded push record. Its fields are the arguments of :func:`encode_record`."""

    tenant: str
    received_ns: int
    symbols: Symbols
    groups: tuple[ProfileGroup, ...]
    label_sets: bytes = b""

    def packed(self) -> PackedPush:
        """Return the record as a :class:`PackedPush`, the form that an ingester's in-memory head consumes."""
        profiles = self.groups[:1] if self.label_sets else self.groups
        kinds = tuple([(group.labels, group.sample_types, group.period_type) for group in profiles])
        ids = tuple([group.profile_id for group in profiles])
        times_ns = tuple([group.time_ns for group in profiles])
        label_sets = decode_label_sets(self.label_sets) if self.label_sets else ()
        return PackedPush(self.tenant, self.symbols, kinds, ids, times_ns, _sample_columns(self.groups), label_sets)


def encode_record(
    tenant: str, received_ns: int, symbols: Symbols, groups: Sequence[ProfileGroup], label_sets: bytes = b""
) -> bytes:
    """Encode a profile as a push record. With encoded ``label_sets``, the groups may differ only in samples.

    The columns must follow the conventions of :mod:`ingest.profiles.stacks.columns`; only their sizes are checked here
    (``ValueError``). Raises :class:`RecordError` if the profile exceeds the record size limits.
    """
    kinds = [(group.labels, group.sample_types, group.period_type) for group in groups]
    samples = _sample_columns(groups)
    texts = text_columns(tenant, kinds[:1] if label_sets else kinds)
    if label_sets:
        texts = _with_label_sets(texts, len(groups[0].labels), label_sets, len(groups))
        samples.group_counts[4::4] = 0
    content = RecordContent(symbols=symbols, **samples._asdict(), **texts._asdict())
    return _encode(PUSH_MAGIC, received_ns, content, len(groups), bool(label_sets))


def _with_label_sets(first: TextColumns, label_count: int, encoded: bytes, group_count: int) -> TextColumns:
    """Extend the string columns of a record's first group by the other groups' types, and by all label sets."""
    refs = bytearray(first.refs.tobytes())
    refs += refs[8 * label_count :] * (group_count - 1)
    return TextColumns(
        np.frombuffer(bytearray(first.text_lengths.tobytes()) + len(encoded).to_bytes(4, "little"), np.uint32),
        np.frombuffer(refs, np.uint32),
        np.frombuffer(first.text_bytes.tobytes() + encoded, np.uint8),
    )


def text_columns(tenant: str, kinds: Sequence[Kind]) -> TextColumns:
    """Return the string columns of a record, given its tenant and the labels and types of its groups."""
    pairs: list[tuple[str, str]] = []
    for labels, sample_types, period_type in kinds:
        pairs += labels
        pairs += (*sample_types, period_type)
    # Avoid a Python loop over the strings, because a profile with sample labels has hundreds of strings.
    named = list(itertools.chain.from_iterable(pairs))
    numbers = dict(zip(dict.fromkeys([tenant, *named]), itertools.count()))
    encoded_texts = list(map(str.encode, numbers))
    return TextColumns(
        text_lengths=np.fromiter(map(len, encoded_texts), np.uint32),
        refs=np.fromiter(map(numbers.__getitem__, named), np.uint32),
        text_bytes=np.frombuffer(bytearray().join(encoded_texts), np.uint8),
    )


def decode_record(data: Buffer) -> PushRecord:
    """Decode a push record into new writable arrays. Raises :class:`RecordError` for invalid data."""
    received_ns, counts, content = _decode(PUSH_MAGIC, data)
    texts = TextColumns(content.text_lengths, content.refs, content.text_bytes)
    tenant, kinds, label_sets = _kinds(data, content.group_counts, texts, counts)
    groups = _groups(content, kinds * len(label_sets) or kinds)
    return PushRecord(tenant, received_ns, content.symbols, groups, BETWEEN_SETS.join(map(_ENCODED, label_sets)))


def decode_packed(data: Buffer) -> PackedPush:
    """Decode a push record into the packed form for a head. Raises :class:`RecordError` for invalid data."""
    _, counts, body = _read_body(PUSH_MAGIC, data)
    symbols, samples, texts = unpack_packed(body, counts)
    tenant, kinds, label_sets = _kinds(data, samples.group_counts, texts, counts)
    ids = samples.profile_ids.tobytes()
    profile_ids = tuple([ids[at : at + 16] for at in range(0, 16 * len(kinds), 16)])
    times_ns = tuple(samples.group_words[: len(kinds)].tolist())
    return PackedPush(tenant, symbols, kinds, profile_ids, times_ns, samples, label_sets)


def record_tenant(data: Buffer) -> str:
    """Return the tenant of a push record, much faster than decoding it. Raises :class:`RecordError` for
    invalid data.
    """
    _, counts, body = _read_body(PUSH_MAGIC, data)
    try:
        return first_text(body, counts).decode()
    except UnicodeDecodeError as error:
        raise RecordError("a text is not UTF-8") from error


def encode_stack_profile(profile: StackProfile) -> bytes:
    """Encode a query result as a stack profile record. Raises the same errors as :func:`encode_record`."""
    content = RecordContent(
        symbols=profile.symbols,
        values=profile.node_self,
        spans=_NO_U64,
        traces=_NO_U64,
        group_words=_NO_I64,
        sample_node=_NO_U32,
        group_counts=_NO_U32,
        text_lengths=_NO_U32,
        refs=_NO_U32,
        text_bytes=_NO_U8,
        profile_ids=_NO_U8,
    )
    if len(profile.node_self) != profile.symbols.node_count:
        raise ValueError("a stack profile needs one value per node")
    return _encode(STACK_PROFILE_MAGIC, 0, content, 0)


def decode_stack_profile(data: Buffer) -> StackProfile:
    """Decode a stack profile record into new writable arrays. Raises :class:`RecordError` for invalid data."""
    _, counts, content = _decode(STACK_PROFILE_MAGIC, data)
    if counts.values != counts.nodes:
        raise RecordError(f"the record has {counts.values} values for {counts.nodes} nodes")
    if counts.samples or counts.spans or counts.groups or counts.texts or counts.text_bytes or counts.refs:
        raise RecordError("a stack profile has columns that only a push record may have")
    return StackProfile(content.symbols, content.values)


def iter_records(data: Buffer) -> Iterator[memoryview]:
    """Yield each record of a concatenation, of any kind, without decoding it.

    Raises :class:`RecordError` if the remaining bytes do not start with a complete record.
    """
    rest = memoryview(data).cast("B")
    while len(rest):
        size = _record_bytes(rest)
        yield rest[:size]
        rest = rest[size:]


def _encode(
    magic: bytes, received_ns: int, content: RecordContent, group_count: int, has_label_sets: bool = False
) -> bytes:
    symbols = content.symbols
    counts = Counts(
        strings=symbols.string_count,
        string_bytes=len(symbols.string_bytes),
        functions=len(symbols.function_name),
        mappings=len(symbols.mapping_start),
        locations=len(symbols.location_mapping),
        lines=len(symbols.line_function),
        nodes=symbols.node_count,
        samples=len(content.sample_node),
        values=len(content.values),
        spans=len(content.spans),
        groups=group_count,
        texts=len(content.text_lengths),
        text_bytes=len(content.text_bytes),
        refs=len(content.refs),
        traces=len(content.traces),
    )
    check_counts(counts)
    return frame_body(magic, received_ns, counts, pack_body(content, counts), has_label_sets)


def frame_body(magic: bytes, received_ns: int, counts: Counts, body: Any, has_label_sets: bool = False) -> bytes:
    """Build a record from a body of ``counts.body_bytes`` bytes: compress it, and add the header and padding."""
    stored_bytes, flags = len(body), 0
    if stored_bytes >= _MIN_ZSTD_BYTES:
        compressed: bytes = _ZSTD.compress(body, asbytes=True)
        if len(compressed) < stored_bytes:
            body, stored_bytes, flags = compressed, len(compressed), _FLAG_ZSTD
    version = TRACES_VERSION if counts.traces else VERSION
    if has_label_sets:
        version = LABEL_SETS_TRACES_VERSION if counts.traces else LABEL_SETS_VERSION
    start = _START.pack(magic, version, flags, stored_bytes)
    end = _RECEIVED.pack(received_ns) + COUNTS.pack(*counts[:HEADER_COUNTS])
    padding = bytes(-stored_bytes % 8)
    crc = crc32(padding, crc32(body, crc32(end, crc32(start))))
    return b"".join([start, _CRC.pack(crc), end, body, padding])


def _record_bytes(data: memoryview) -> int:
    """Return the size of the record at the start of ``data``. Raises :class:`RecordError` if invalid or truncated."""
    if len(data) < HEADER_BYTES:
        raise RecordError(f"the data has {len(data)} bytes, which is too short for a record header")
    magic, version, flags, stored_bytes = _START.unpack_from(data)
    if magic not in (PUSH_MAGIC, STACK_PROFILE_MAGIC, SAMPLES_MAGIC):
        raise UnknownRecordError(f"magic is {magic!r}")
    known = version == VERSION or (magic, version) in (
        (PUSH_MAGIC, TRACES_VERSION),
        (PUSH_MAGIC, LABEL_SETS_VERSION),
        (PUSH_MAGIC, LABEL_SETS_TRACES_VERSION),
        (SAMPLES_MAGIC, HISTOGRAMS_VERSION),
    )
    if not known or flags not in (0, _FLAG_ZSTD):
        raise UnknownRecordError(f"version {version} with flags {flags} is not known")
    size = HEADER_BYTES + int(stored_bytes) + -int(stored_bytes) % 8
    if size > len(data):
        raise RecordError(f"the data is cut off: only {len(data)} bytes of a record of {size} bytes are present")
    return size


def _decode(expected_magic: bytes, data: Buffer) -> tuple[int, Counts, RecordContent]:
    """Decode exactly one record. Return its time of receipt, counts and content."""
    received_ns, counts, body = _read_body(expected_magic, data)
    return received_ns, counts, unpack_body(body, counts)


def _read_body(expected_magic: bytes, data: Buffer) -> tuple[int, Counts, U8]:
    """Verify the checksum and sizes of exactly one record. Return its time of receipt, counts and uncompressed body."""
    view = memoryview(data).cast("B")
    size = _record_bytes(view)
    if size != len(view):
        raise RecordError(f"{len(view) - size} bytes follow the record")
    magic, version, flags, stored_bytes = _START.unpack_from(view)
    if magic != expected_magic:
        raise RecordError(f"magic is {magic!r}, expected {expected_magic!r}")
    (crc,) = _CRC.unpack_from(view, _START.size)
    if crc32(view[_CRC_END:], crc32(view[: _START.size])) != crc:
        raise RecordError("checksum does not match")
    (received_ns,) = _RECEIVED.unpack_from(view, _CRC_END)
    counts = Counts(*COUNTS.unpack_from(view, _CRC_END + _RECEIVED.size))
    if version in (TRACES_VERSION, LABEL_SETS_TRACES_VERSION):
        counts = counts._replace(traces=2 * counts.samples)
    body_bytes = check_counts(counts)
    stored = view[HEADER_BYTES : HEADER_BYTES + stored_bytes]
    if flags & _FLAG_ZSTD:
        try:
            body = np.frombuffer(_ZSTD.decompress(stored, body_bytes), np.uint8)
        except (OSError, ValueError) as error:
            raise RecordError(f"the body does not decompress: {error}") from error
    else:
        body = np.frombuffer(stored, np.uint8).copy()  # the decoded columns must not alias the input
    if len(body) != body_bytes:
        raise RecordError(
            f"the record has a body of {len(body)} bytes, but the counts in the header require {body_bytes}"
        )
    return received_ns, counts, body


def _kinds(
    record: Buffer, group_counts: U32, texts: TextColumns, counts: Counts
) -> tuple[str, tuple[Kind, ...], tuple[LabelSet, ...]]:
    """Return the tenant of a push record, the labels and types of each of its profiles, and its label sets."""
    if not counts.groups and counts.values:
        raise RecordError(FAULTS[13])
    per_group = group_counts.tolist()
    labels, types = per_group[::4], per_group[1::4]
    text, lengths, refs = texts.text_bytes.tobytes(), texts.text_lengths.tobytes(), texts.refs.tobytes()
    if _START.unpack_from(record)[1] < LABEL_SETS_VERSION:
        return *read_kinds(text, lengths, refs, tuple(zip(labels, types, strict=True))), ()
    end = max(0, len(text) - int.from_bytes(lengths[-4:], "little"))
    if text.count(BETWEEN_SETS, end) + 1 != counts.groups or len(set(types)) != 1:
        raise RecordError("the label sets do not match the groups")
    try:
        label_sets = decode_label_sets(text[end:])
    except ValueError as error:
        raise RecordError("a label set is not a list of names and values in UTF-8") from error
    first_refs = refs[: 8 * (labels[0] + types[0] + 1)]
    return *read_kinds(text[:end], lengths[:-4], first_refs, ((labels[0], types[0]),)), label_sets


def _groups(content: RecordContent, kinds: Sequence[Kind]) -> tuple[ProfileGroup, ...]:
    """Return the groups of a push record."""
    per_group = content.group_counts.reshape(-1, 4).tolist()
    words = content.group_words.reshape(3, -1).tolist()
    ids = content.profile_ids.tobytes()
    groups = []
    sample = value = span = 0
    for index, (labels, sample_types, period_type) in enumerate(kinds):
        _, type_count, sample_count, span_count = per_group[index]
        values = content.values[value : value + type_count * sample_count]
        groups.append(
            ProfileGroup(
                labels=labels,
                profile_id=ids[16 * index : 16 * index + 16],
                time_ns=words[0][index],
                duration_ns=words[1][index],
                period=words[2][index],
                sample_types=sample_types,
                period_type=period_type,
                sample_node=content.sample_node[sample : sample + sample_count],
                sample_values=values.reshape(type_count, sample_count),
                sample_span=content.spans[span : span + span_count],
                sample_trace=_traces_of(content.traces, sample, sample_count),
            )
        )
        sample += sample_count
        value += type_count * sample_count
        span += span_count
    return tuple(groups)


def _traces_of(traces: U64, first: int, count: int) -> U64:
    """Return the trace ids of a group, or an empty array if they are all zero."""
    if not len(traces):
        return _NO_TRACES
    mine = traces.reshape(-1, 2)[first : first + count]
    return mine if mine.any() else mine[:0]


def _joined_traces(groups: Sequence[ProfileGroup]) -> U64:
    """Return the trace ids of all samples as uint64[2 n], or an empty array if no sample has one."""
    if not any(group.sample_trace.any() for group in groups):
        return _NO_U64
    traces = [
        group.sample_trace if len(group.sample_trace) else np.zeros((len(group.sample_node), 2), np.uint64)
        for group in groups
    ]
    return np.concatenate(traces).reshape(-1)


def _sample_columns(groups: Sequence[ProfileGroup]) -> SampleColumns:
    """Concatenate the sample columns of all groups. Raises ``ValueError`` if a group's columns differ in length."""
    group_counts: list[int] = []
    for group in groups:
        count = len(group.sample_node)
        if group.sample_values.shape != (len(group.sample_types), count) or not (
            len(group.sample_span) in (0, count) and len(group.sample_trace) in (0, count)
        ):
            raise ValueError("the values, span or trace ids of a group do not match its samples")
        group_counts += (len(group.labels), len(group.sample_types), count, len(group.sample_span))
    words = [group.time_ns for group in groups]
    words += [group.duration_ns for group in groups]
    words += [group.period for group in groups]
    return SampleColumns(
        values=_concatenate([group.sample_values.reshape(-1) for group in groups], _NO_I64),
        spans=_concatenate([group.sample_span for group in groups], _NO_U64),
        traces=_joined_traces(groups),
        group_words=np.array(words, np.int64),
        sample_node=_concatenate([group.sample_node for group in groups], _NO_U32),
        group_counts=np.array(group_counts, np.uint32),
        profile_ids=np.frombuffer(bytearray().join([group.profile_id for group in groups]), np.uint8),
    )


def _concatenate[Column: (I64, U64, U32)](arrays: list[Column], empty: Column) -> Column:
    """Concatenate arrays. The common case of a single array needs no copy."""
    if len(arrays) == 1:
        return arrays[0]
    return np.concatenate(arrays) if arrays else empty
