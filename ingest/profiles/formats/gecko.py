"""Converts Firefox Profiler files, including the output of samply, vernier and Python's sampling profiler.

The input is JSON in the *processed* format of https://profiler.firefox.com. It has samples per thread, and columnar
tables of stacks, frames and functions. A stack is a frame plus its parent stack, which precedes it in the table. The
relevant changes by ``meta.preprocessedProfileVersion`` are:

- 56: all threads share the strings (``shared``). From version 60 they also share the tables.
- 58: functions have the index of a source file instead of its name.
- 66: a stack has the offset back to its parent (0 for none) instead of the parent's index.
- 70: frames refer to their library; previously, functions had a resource with the library's name.

Later versions are read like the newest known version, and unknown fields are ignored. If a required table has changed,
the profile is rejected with a message that names the version.

Each sample represents one sampling interval, multiplied by its weight.
"""

from collections import Counter
from collections.abc import Sequence
from itertools import accumulate

import msgspec

from ingest.profiles.formats.converted import ConvertedProfile
from ingest.profiles.formats.errors import ConversionError, malformed
from ingest.profiles.formats.hints import ImportHints
from ingest.profiles.formats.json_file import decode_json
from ingest.profiles.formats.kinds import Meaning
from ingest.profiles.formats.stack_tree import ROOT, StackTree
from ingest.profiles.formats.tracks import Tracks
from ingest.profiles.labels.labels import LABEL_NAME
from ingest.profiles.limits import Limits
from ingest.profiles.reasons import Reason
from phlareweb.common.time_units import NS_PER_MS

#: The newest version that is known to work.
NEWEST_VERSION = 76

_MAX_INTERVAL_MS = 1e9
_MAX_TIME_MS = 9e12
_SAMPLES, _TRACING, _BYTES = "samples", "tracing-ms", "bytes"
#: Name prefix of unsymbolized functions.
_ADDRESS = "0x"


class _Meta(msgspec.Struct):
    interval: float  #: milliseconds


class _Samples(msgspec.Struct, rename="camel"):
    stack: list[int | None] = []
    weight: list[int | float] | None = None
    weight_type: str | None = _SAMPLES
    #: Milliseconds since the start of the profile, or since the previous sample. Decoded only for flame charts.
    time: msgspec.Raw = msgspec.Raw(b"[]")
    time_deltas: msgspec.Raw = msgspec.Raw(b"[]")


class _StackTable(msgspec.Struct, rename="camel"):
    frame: list[int]
    prefix: list[int | None] | None = None
    prefix_offset: list[int] | None = None


class _FrameTable(msgspec.Struct):
    func: list[int]
    line: list[int | None]
    lib: list[int | None] | None = None


class _FuncTable(msgspec.Struct, rename="camel"):
    name: list[int]
    file_name: list[int | None] | None = None
    source: list[int | None] | None = None
    resource: list[int | None] | None = None


class _ResourceTable(msgspec.Struct):
    name: list[int | None] = []


class _Sources(msgspec.Struct):
    filename: list[int | None] = []


class _Tables(msgspec.Struct, rename="camel"):
    """The tables of one thread, or the tables that all threads share."""

    stack_table: _StackTable | None = None
    frame_table: _FrameTable | None = None
    func_table: _FuncTable | None = None
    resource_table: _ResourceTable | None = None
    string_array: list[str] | None = None
    sources: _Sources | None = None


class _Allocations(msgspec.Struct):
    length: int = 0


class _Thread(_Tables, kw_only=True, rename="camel"):
    name: str
    samples: _Samples
    js_allocations: _Allocations | None = None
    native_allocations: _Allocations | None = None


class _Library(msgspec.Struct):
    name: str = ""


class _Profile(msgspec.Struct):
    meta: _Meta
    threads: list[_Thread]
    shared: _Tables = msgspec.field(default_factory=_Tables)
    libs: list[_Library] = []


class _VersionedMeta(msgspec.Struct, rename="camel"):
    preprocessed_profile_version: int | float = 0


class _Versioned(msgspec.Struct):
    meta: _VersionedMeta


def convert_gecko(
    data: bytes, hints: ImportHints, limits: Limits, tracks: Tracks | None = None
) -> list[ConvertedProfile]:
    """Return one profile per weight type. If there are several threads, each becomes a root frame."""
    try:
        return _profiles(decode_json(data, _Profile), hints, limits, tracks)
    except ConversionError as error:
        if error.rejection.reason is not Reason.MALFORMED_PROFILE:
            raise
        version = decode_json(data, _Versioned).meta.preprocessed_profile_version
        if version <= NEWEST_VERSION:
            raise
        why = f"the profile has format version {version}; versions up to {NEWEST_VERSION} are supported"
        raise malformed(f"{why}: {error.rejection.message}") from None


def _profiles(profile: _Profile, hints: ImportHints, limits: Limits, tracks: Tracks | None) -> list[ConvertedProfile]:
    if not 0 < profile.meta.interval < _MAX_INTERVAL_MS:
        raise malformed(f"the interval between samples is {profile.meta.interval} ms, which is out of range")
    interval_ns = round(profile.meta.interval * NS_PER_MS)
    found: dict[str, tuple[Meaning, StackTree]] = {}
    dropped = Counter[str]()
    for thread in profile.threads:
        dropped["samples_without_stack"] += thread.samples.stack.count(None)
        dropped["allocations"] += sum(
            table.length for table in (thread.js_allocations, thread.native_allocations) if table
        )
        weighed = thread.samples.weight_type or _SAMPLES
        if weighed not in found:
            meaning = _meaning(weighed, hints, interval_ns)
            found[weighed] = meaning, StackTree((meaning.sample_type,), limits)
        meaning, tree = found[weighed]
        root = tree.named_child(ROOT, thread.name) if len(profile.threads) > 1 else ROOT
        unit = {_SAMPLES: interval_ns, _TRACING: NS_PER_MS}.get(weighed, 1) * meaning.factor
        samples = _sample_values(thread.samples, _Names(thread, profile), tree, root, unit)
        for _, node, value in samples:
            tree.add(node, value)
        if tracks is not None and weighed != _BYTES and (times_ns := _times_ns(thread.samples)):
            timed = ((times_ns[at], node, value) for at, node, value in samples)
            tracks.track(thread.name, tree, root).add_samples(timed, interval_ns)
    # Drop the weight types that only occur in threads without samples.
    full = [entry for entry in found.values() if len(entry[1])] or list(found.values())[:1]
    return [
        ConvertedProfile(
            ((LABEL_NAME, meaning.metric_name),),
            tree.pprof(meaning.period_type, meaning.period, hints.timestamp_ns()),
            {} if index else dict(+dropped),
        )
        for index, (meaning, tree) in enumerate(full)
    ]


def _meaning(weighed: str, hints: ImportHints, interval_ns: int) -> Meaning:
    if weighed == _BYTES:
        return ImportHints(hints.kind).meaning_of_counts("bytes")
    if weighed not in (_SAMPLES, _TRACING):
        raise malformed(f"the samples have the weight type {weighed[:50]!r}, which is not known")
    return hints.meaning_of_times("wall", interval_ns if weighed == _SAMPLES else 0)


def _sample_values(
    samples: _Samples, names: _Names, tree: StackTree, root: int, unit: int
) -> list[tuple[int, int, int]]:
    """Return the index, node and value of each sample. Samples without a stack are idle and are skipped."""
    weights: Sequence[int | float] = samples.weight if samples.weight is not None else [1] * len(samples.stack)
    if len(weights) != len(samples.stack):
        raise malformed(f"there are {len(samples.stack)} samples but {len(weights)} weights")
    nodes = _nodes(names, root, tree) if samples.stack else []
    return [
        (at, _at(nodes, stack, "stack"), round(weights[at] * unit))
        for at, stack in enumerate(samples.stack)
        if stack is not None
    ]


def _times_ns(samples: _Samples) -> list[int]:
    """Return the timestamp of each sample, or an empty list if the thread has none."""
    times, deltas = (decode_json(bytes(column), list[float]) for column in (samples.time, samples.time_deltas))
    times = times or list(accumulate(deltas))
    if times and len(times) != len(samples.stack):
        raise malformed(f"there are {len(samples.stack)} samples but {len(times)} timestamps")
    if not all(abs(time) < _MAX_TIME_MS for time in times):
        raise malformed("the time of a sample is out of range")
    return [round(time * NS_PER_MS) for time in times]


class _Names:
    """Looks up names in a thread's own tables, and falls back to the tables that all threads share."""

    def __init__(self, thread: _Thread, profile: _Profile) -> None:
        shared = profile.shared
        stacks = thread.stack_table or shared.stack_table
        frames = thread.frame_table or shared.frame_table
        functions = thread.func_table or shared.func_table
        strings = thread.string_array if thread.string_array is not None else shared.string_array
        if stacks is None or frames is None or functions is None or strings is None:
            raise malformed(f"the thread {thread.name[:50]!r} has no tables of stacks, frames, functions and strings")
        self.stacks, self.frames, self.functions = stacks, frames, functions
        self._strings = strings
        self._resources = (thread.resource_table or shared.resource_table or _ResourceTable()).name
        self._sources = (shared.sources or _Sources()).filename
        self._libs = profile.libs

    def name(self, frame: int, function: int) -> str:
        """Return the name of a function. A bare address is prefixed with its library."""
        name = self._string(_at(self.functions.name, function, "function"))
        if not name.startswith(_ADDRESS):
            return name
        library = self._library(frame, function)
        return f"{library}+{name}" if library else name

    def file_name(self, function: int) -> str:
        """Return the file name of a function, or "" if it is unknown."""
        columns = self.functions
        if columns.source is not None:
            source = _at(columns.source, function, "source of function")
            return "" if source is None else self._string(_at(self._sources, source, "source"))
        return self._string(_at(columns.file_name, function, "file of function")) if columns.file_name else ""

    def _library(self, frame: int, function: int) -> str:
        if self.frames.lib is not None:
            lib = _at(self.frames.lib, frame, "library of frame")
            return "" if lib is None or lib < 0 else _at(self._libs, lib, "library").name
        resource = _at(self.functions.resource, function, "resource of function") if self.functions.resource else None
        return "" if resource is None or resource < 0 else self._string(_at(self._resources, resource, "resource"))

    def _string(self, index: int | None) -> str:
        return "" if index is None else _at(self._strings, index, "string")


def _nodes(names: _Names, root: int, tree: StackTree) -> list[int]:
    """Add a thread's stacks to ``tree``, and return the tree node of each stack."""
    frames = _frames(names, tree)
    stacks = names.stacks
    nodes: list[int] = []
    for index, (frame, prefix) in enumerate(_pairs(stacks.frame, _prefixes(stacks), "stacks")):
        if prefix is not None and not 0 <= prefix < index:
            raise malformed(f"a stack refers to the parent stack {prefix}, but there are only {index} earlier stacks")
        nodes.append(tree.child(root if prefix is None else nodes[prefix], _at(frames, frame, "frame")))
    return nodes


def _prefixes(stacks: _StackTable) -> list[int | None]:
    if stacks.prefix_offset is None:
        return stacks.prefix or []
    return [index - back if back else None for index, back in enumerate(stacks.prefix_offset)]


def _frames(names: _Names, tree: StackTree) -> list[int]:
    functions = names.functions
    for column in (functions.file_name, functions.source, functions.resource):
        if column is not None and len(column) != len(functions.name):
            raise malformed("the columns of a thread's table of functions differ in length")
    return [
        tree.frame(names.name(index, function), names.file_name(function), line or 0)
        for index, (function, line) in enumerate(_pairs(names.frames.func, names.frames.line, "frames"))
    ]


def _pairs[Item](first: list[Item], second: list[int | None], what: str) -> list[tuple[Item, int | None]]:
    if len(first) != len(second):
        raise malformed(f"the columns of a table of {what} differ in length")
    return list(zip(first, second, strict=True))


def _at[Item](table: Sequence[Item], index: int, what: str) -> Item:
    if not 0 <= index < len(table):
        raise malformed(f"the {what} index {index} is out of range: there are {len(table)} entries in its table")
    return table[index]
