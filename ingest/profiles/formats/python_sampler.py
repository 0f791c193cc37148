"""Converts the ``--binary`` and ``--jsonl`` outputs of Python 3.15's ``profiling.sampling``.

The binary format is described in CPython's ``InternalDocs/profiling_binary_format.md``: a header, samples (optionally
zstd), a string table, a frame table, optional statistics and a footer. Each sample encodes its stack relative to the
previous stack of the same thread. JSONL has only the self and cumulative samples of each frame, without stacks or
callers.
"""

import struct
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace

import msgspec

from ingest.profiles.formats.converted import ConvertedProfile
from ingest.profiles.formats.errors import malformed
from ingest.profiles.formats.folded import lines_of
from ingest.profiles.formats.hints import ImportHints
from ingest.profiles.formats.json_file import decode_json
from ingest.profiles.formats.kinds import Meaning
from ingest.profiles.formats.stack_tree import ROOT, StackTree
from ingest.profiles.formats.text import name_of
from ingest.profiles.formats.unpack import unpack
from ingest.profiles.labels.labels import LABEL_NAME
from ingest.profiles.limits import Limits
from phlareweb.common.time_units import NS_PER_SECOND

#: The magic number of the binary format, and the byte order that it indicates.
BYTE_ORDERS = {b"HCAT": "<", b"TACH": ">"}

_HEADER, _HEADER_BYTES = "4xI12xQ12xQQII", 64  # version, interval, offsets of both tables, compression, configuration
_FOOTER, _FOOTER_BYTES = "IIQ16x", 32  # strings, frames, file size
_STATISTICS, _STATISTICS_BYTES = "8xd24x8s8x", 56  # measured rate, signature
_BINARY_VERSION, _JSONL_VERSION = 1, 0
_ZSTD = 1
_REPEAT, _FULL, _SUFFIX, _POP_PUSH = range(4)
_THREAD_BYTES = 12
_MAX_VARINT_BYTES = 10
#: The sampling modes, indexed by the low three bits of the configuration field.
_MODES = {2: "cpu", 3: "gil", 5: "exception"}
#: The profiler starts the program from this file, and leaves its frames out of all reports.
_LAUNCHER = "_sync_coordinator.py"
_MAX_INTERVAL_US = 3_600_000_000
#: The user is warned if the measured sample rate is below this fraction of the requested rate.
_LOW_RATE = 0.95


class _ByteReader:
    """Reads consecutive values from a byte string. Raises ConversionError when reading past the end."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._position = 0

    def __bool__(self) -> bool:
        return self._position < len(self._data)

    def read(self, count: int) -> bytes:
        start, self._position = self._position, self._position + count
        if self._position > len(self._data):
            raise malformed("a record is cut off")
        return self._data[start : self._position]

    def varint(self) -> int:
        value = shift = 0
        for byte in self._data[self._position : self._position + _MAX_VARINT_BYTES]:
            self._position += 1
            value |= (byte & 0x7F) << shift
            if byte < 0x80:
                return value
            shift += 7
        raise malformed("a number is longer than 64 bits" if shift >= 64 else "a record is cut off")

    def index(self, size: int) -> int:
        index = self.varint()
        if index >= size:
            raise malformed(f"index {index} is out of range: the table has {size} entries")
        return index


def convert_python_binary(data: bytes, hints: ImportHints, limits: Limits) -> list[ConvertedProfile]:
    """Return one profile that merges all threads, as the profiler's own reports do."""
    order = BYTE_ORDERS.get(data[:4])
    if order is None or len(data) < _HEADER_BYTES + _FOOTER_BYTES:
        raise malformed("the header that profiling.sampling --binary writes is missing or incomplete")
    version, interval_us, strings_at, frames_at, compression, configuration = struct.unpack_from(order + _HEADER, data)
    string_count, frame_count, size = struct.unpack(order + _FOOTER, data[-_FOOTER_BYTES:])
    if version != _BINARY_VERSION or compression > _ZSTD:
        raise malformed(
            f"version {version} with compression {compression} is not supported; convert the file with "
            "python -m profiling.sampling replay --collapsed"
        )
    if size != len(data):
        raise malformed("the file is cut off, or was still being written")
    mode = _MODES.get(configuration & 7, "wall")
    meaning = _meaning(mode, interval_us, hints)
    tree = StackTree((meaning.sample_type,), limits)
    table = _ByteReader(data[strings_at:frames_at])
    strings = [name_of(table.read(table.varint())) for _ in range(string_count)]
    table = _ByteReader(data[frames_at:-_FOOTER_BYTES])
    frames = [_binary_frame(table, strings, tree) for _ in range(frame_count)]
    samples = data[_HEADER_BYTES:strings_at]
    for node, count in _binary_samples(_ByteReader(unpack(samples, limits) if compression else samples), frames, tree):
        if node != ROOT:
            tree.add(node, count * meaning.factor)
    converted = _build_profile(tree, meaning, mode, hints)
    rate, signature = struct.unpack_from(order + _STATISTICS, data, len(data) - _FOOTER_BYTES - _STATISTICS_BYTES)
    if signature == b"TACHSTAT" and 0 < (share := rate * interval_us * 1000 / NS_PER_SECOND) < _LOW_RATE:
        note = (
            f"The profiler took only {share:.0%} of the requested samples, so the times shown are only "
            f"{share:.0%} of the real times."
        )
        converted = replace(converted, notes=(*converted.notes, note))
    return [converted]


def _binary_frame(table: _ByteReader, strings: list[str], tree: StackTree) -> int | None:
    """Read one entry of the frame table. Returns None for a frame of the profiler itself."""
    filename, name = strings[table.index(len(strings))], strings[table.index(len(strings))]
    zigzag_line, _end_line, _column, _end_column = (table.varint() for _ in range(4))
    table.read(1)  # opcode
    line = 0 if zigzag_line & 1 else zigzag_line >> 1
    return None if filename.endswith(_LAUNCHER) else tree.frame(name, filename, line)


def _binary_samples(samples: _ByteReader, frames: list[int | None], tree: StackTree) -> Iterator[tuple[int, int]]:
    """Yield a pair for each record: the tree node of its stack, and its number of samples."""
    stacks: dict[bytes, list[int]] = {}  # by thread: the root, then the node at each frame of its last sample
    while samples:
        stack = stacks.setdefault(samples.read(_THREAD_BYTES), [ROOT])
        (encoding,) = samples.read(1)
        if encoding > _POP_PUSH:
            raise malformed(f"a sample has the unknown encoding {encoding}")
        count = samples.varint() if encoding == _REPEAT else 1
        for _ in range(count):
            samples.varint()  # time
            samples.read(1)  # thread status
        if encoding != _REPEAT:
            operand = 0 if encoding == _FULL else samples.index(len(stack))
            del stack[len(stack) - operand if encoding == _POP_PUSH else operand + 1 :]
            leaf_first = [frames[samples.index(len(frames))] for _ in range(samples.varint())]
            for frame in reversed(leaf_first):
                stack.append(stack[-1] if frame is None else tree.child(stack[-1], frame))
        yield stack[-1], count


class _JsonlString(msgspec.Struct):
    str_id: int
    value: str


class _JsonlFrame(msgspec.Struct):
    frame_id: int
    path_str_id: int
    func_str_id: int
    line: int = 0


class _JsonlCount(msgspec.Struct):
    frame_id: int
    self_samples: int = msgspec.field(name="self")


class _JsonlHead(msgspec.Struct):
    type: str
    v: int


class _JsonlRecord(msgspec.Struct):
    """The fields of all known record types."""

    sample_interval_usec: int = 0
    mode: str = "wall"
    strings: list[_JsonlString] = []
    frames: list[_JsonlFrame] = []
    entries: list[_JsonlCount] = []


def convert_python_jsonl(data: bytes, hints: ImportHints, limits: Limits) -> list[ConvertedProfile]:
    """Return a flat profile: each frame with its self time."""
    records: dict[str, list[_JsonlRecord]] = {
        name: [] for name in ("meta", "string_table", "frame_table", "agg", "end")
    }
    for number, line in lines_of(data):
        head = decode_json(line, _JsonlHead)
        if head.type in records:  # the format requires readers to skip other types
            if head.v != _JSONL_VERSION:
                raise malformed(f"line {number} has schema version {head.v}; only {_JSONL_VERSION} is supported")
            records[head.type].append(decode_json(line, _JsonlRecord))
    if len(records["meta"]) != 1:
        raise malformed(f"the file has {len(records['meta'])} runs; upload one run per file")
    if not records["end"]:
        raise malformed("the file is cut off: it has no end record")
    (meta,) = records["meta"]
    meaning = _meaning(meta.mode, meta.sample_interval_usec, hints)
    tree = StackTree((meaning.sample_type,), limits)
    strings = {string.str_id: string.value for record in records["string_table"] for string in record.strings}
    frames = {frame.frame_id: frame for record in records["frame_table"] for frame in record.frames}
    samples = Counter[int]()
    for entry in (entry for record in records["agg"] for entry in record.entries):
        samples[entry.frame_id] += entry.self_samples
    for frame_id, count in samples.items():
        frame = frames.get(frame_id)
        if frame is None or not {frame.func_str_id, frame.path_str_id} <= strings.keys():
            raise malformed(f"frame {frame_id} is not defined, or refers to a name that is not defined")
        node = tree.child(ROOT, tree.frame(strings[frame.func_str_id], strings[frame.path_str_id], frame.line))
        tree.add(node, count * meaning.factor)
    converted = _build_profile(tree, meaning, meta.mode, hints)
    note = "JSONL has no stacks, so only self time is shown. For totals and a flame graph, record with --binary."
    return [replace(converted, notes=(*converted.notes, note))]


def _meaning(mode: str, interval_us: int, hints: ImportHints) -> Meaning:
    if not 0 < interval_us <= _MAX_INTERVAL_US:
        raise malformed(f"the sample interval of {interval_us} microseconds is out of range")
    meaning = hints.meaning_of_times("cpu" if mode in ("cpu", "gil") else "wall", interval_us * 1000)
    return replace(meaning, factor=interval_us * 1000) if meaning.sample_type.unit == "nanoseconds" else meaning


def _build_profile(tree: StackTree, meaning: Meaning, mode: str, hints: ImportHints) -> ConvertedProfile:
    condition = {"gil": "held the GIL", "exception": "handled an exception"}.get(mode)
    notes = (f"Recorded with --mode {mode}: only time in which a thread {condition} is included.",) if condition else ()
    pprof = tree.pprof(meaning.period_type, meaning.period, hints.timestamp_ns())
    return ConvertedProfile(((LABEL_NAME, meaning.metric_name),), pprof, notes=notes)
