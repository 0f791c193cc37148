"""Merges the chunks of a recording into one set of events, functions, locations and stacks.

Constant keys are valid only within their chunk, so the same key may mean a different stack in the next chunk. Chunks
are therefore merged by content: functions by name, locations by function and line, and stacks by their locations.
"""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from itertools import pairwise

import numpy as np

from ingest.profiles.formats.errors import malformed, too_large
from ingest.profiles.formats.jfr.chunk import SETTING, ChunkColumns, read_chunk
from ingest.profiles.formats.jfr.event_types import (
    CPU_TIME_SAMPLE,
    DATADOG_WALL_SAMPLE,
    EVENT_TYPES,
    SAMPLE,
    SAMPLE_NAME,
    STATES,
    TIMED_SAMPLES,
    WALL_SAMPLE,
    Pool,
    ThreadState,
)
from ingest.profiles.formats.jfr.generated_names import may_differ, without_generated_parts
from ingest.profiles.formats.jfr.header import chunks_of
from ingest.profiles.formats.jfr.number_kernels import INT, LATIN1, REFERENCE, UTF8, UTF16
from ingest.profiles.formats.jfr.rows import Mask, distinct, offsets_of, rows_of
from ingest.profiles.formats.jfr.sampling import EVENT_SETTING, INTERVAL, SAMPLE_SETTINGS, WALL_INTERVAL, ProfilerRun
from ingest.profiles.stacks.columns import I64
from phlareweb.common.time_units import NS_PER_SECOND

#: A location is encoded as one integer: the function index, then this many bits for the line.
_LINE_BITS = 32
_LOCATION_BYTES = 8
#: Limit on the total size of all names, as a multiple of the profile size limit. A short recording can reuse one long
#: name for many methods. In real recordings the names are smaller than the file.
_MAX_NAMES_RATIO = 8
_MAX_NS = (1 << 63) - 1
_MAX_FLOAT_NS = float((1 << 63) - 1024)
#: Maximum number of settings per chunk that are read individually. A profiler writes them once, at its start.
_MAX_SETTINGS = 10_000


@dataclass(frozen=True, slots=True)
class Events:
    """The E supported events of a recording, in file order."""

    kind: I64  #: int64[E], index into EVENT_TYPES
    stack: I64  #: int64[E], index into the stacks; -1 if unknown
    count: I64  #: int64[E], number of events that each represents; 1 unless it has a sampling weight
    value: I64  #: int64[E], total value of the represented events
    period_ns: I64  #: int64[E], nanoseconds per unit of ``value`` in time profiles
    state: I64  #: int64[E], ThreadState
    in_wall_mode: I64  #: int64[E], 1 while the profiler samples wall time only
    is_wall: I64  #: int64[E], 1 for samples of wall time
    correlation: I64  #: int64[E], 1 + row of the correlations, 0 = none


@dataclass(frozen=True, slots=True)
class Recording:
    """The parts of a recording that are needed to build profiles."""

    start_ns: int  #: Unix time; 0 if the recording has none
    duration_ns: int
    event_setting: str  #: the profiler's sampling event, for the ``jfr_event`` label; empty if unknown
    functions: tuple[bytes, ...]  #: ``Class.method`` in UTF-8
    location_function: I64  #: int64[L], index into the functions
    location_line: I64  #: int64[L], 0 if unknown
    stack_offsets: I64  #: int64[S+1], offsets into ``stack_locations``; first is 0
    stack_locations: I64  #: int64[R], leaf first
    events: Events
    has_cpu_time: bool  #: there are CPU time samples, so using other samples for CPU time would count it twice
    correlations: I64  #: int64[C, CORRELATION_COLUMNS]
    dropped: Mapping[str, int]  #: counts of the events that are in no profile, by class name
    is_interval_known: bool  #: from the settings in the recording, or from the client


def read_recording(data: bytes, max_bytes: int, client_period_ns: int | None = None) -> Recording:
    """Read an uncompressed recording. Raises ConversionError.

    ``max_bytes`` is the profile size limit. ``client_period_ns`` is the sampling period if the client specified a
    period; see :class:`ProfilerRun`.
    """
    tables = _Tables(_MAX_NAMES_RATIO * max_bytes)
    chunks = list(chunks_of(data))
    parts = [tables.add(read_chunk(data, chunk)) for chunk in chunks]
    starts = offsets_of(np.array([len(part.correlations) for part in parts])).tolist()
    for part, start in zip(parts, starts, strict=False):
        part.events[_CORRELATION, part.events[_CORRELATION] > 0] += start
    runs = np.array([run.row(client_period_ns) for run in tables.runs], np.int64)
    events = _events(np.concatenate([part.events for part in parts], axis=1), runs)
    has_cpu_time = bool(((events.kind == CPU_TIME_SAMPLE) & (events.stack >= 0)).any())
    estimates = int(((events.kind == SAMPLE) & (events.stack >= 0) & (events.is_wall == 0)).sum())
    if has_cpu_time and estimates:
        tables.dropped[SAMPLE_NAME] += estimates
    locations, stack_locations = distinct(np.frombuffer(b"".join(tables.stacks), np.int64))
    start_ns = min(chunk.start_ns for chunk in chunks)
    duration_ns = max(chunk.start_ns + chunk.duration_ns for chunk in chunks) - start_ns
    return Recording(
        start_ns=max(start_ns, 0),
        duration_ns=min(max(duration_ns, 0), _MAX_NS),
        event_setting=tables.runs[-1].event,
        functions=tuple([name.encode("utf-8", "replace") for name in tables.functions]),
        location_function=locations >> _LINE_BITS,
        location_line=locations & ((1 << _LINE_BITS) - 1),
        stack_offsets=offsets_of(np.array([len(stack) // _LOCATION_BYTES for stack in tables.stacks], np.int64)),
        stack_locations=stack_locations,
        events=events,
        has_cpu_time=has_cpu_time,
        correlations=np.concatenate([part.correlations for part in parts]),
        dropped=dict(tables.dropped),
        is_interval_known=client_period_ns is not None or any(run.is_described for run in tables.runs),
    )


@dataclass(frozen=True, slots=True)
class TimedSamples:
    """The CPU and wall-time samples of a recording, with threads and timestamps."""

    rows: I64  #: int64[n, 4]: index into EVENT_TYPES, thread, stack, nanoseconds since the start of the first chunk
    threads: list[str]
    stacks: list[list[str]]  #: function names, root first


def read_timed_samples(data: bytes, max_bytes: int) -> TimedSamples:
    """Read the samples of a recording with their threads and times; raises ConversionError."""
    tables = _Tables(_MAX_NAMES_RATIO * max_bytes)
    threads: dict[tuple[int, str], int] = {}
    chunks = list(chunks_of(data))
    parts = []
    for header in chunks:
        chunk = read_chunk(data, header, timed=True)
        kind, stack, ticks, thread = chunk.events[np.isin(chunk.events[:, 0], TIMED_SAMPLES), :4].T
        keys, of_event = distinct(np.ascontiguousarray(thread))
        numbers = [
            threads.setdefault(thread, len(threads))
            for thread in zip(keys.tolist(), _thread_names(chunk, keys), strict=True)
        ]
        since_ns = (ticks - header.start_ticks) * (NS_PER_SECOND / (header.ticks_per_second or NS_PER_SECOND))
        time_ns = np.clip(since_ns + float(header.start_ns - chunks[0].start_ns), -_MAX_FLOAT_NS, _MAX_FLOAT_NS)
        columns = kind, np.array(numbers, np.int64)[of_event], tables.stacks_of(chunk, np.ascontiguousarray(stack))
        parts.append(np.stack((*columns, np.rint(time_ns).astype(np.int64)), axis=1))
    rows, functions = np.concatenate(parts), list(tables.functions)
    stacks = [(np.frombuffer(stack, np.int64)[::-1] >> _LINE_BITS).tolist() for stack in tables.stacks]
    return TimedSamples(
        rows[rows[:, 2] >= 0], [name for _, name in threads], [[functions[at] for at in stack] for stack in stacks]
    )


def _thread_names(chunk: ChunkColumns, keys: I64) -> list[str]:
    """Return each thread's Java name, falling back to its OS name and then to its key."""
    pool = chunk.pools[Pool.THREAD]
    found = (pool.column(column, pool.find(keys), -1) for column in (0, 1))
    java, system = (np.where(positions == 0, -1, positions) for positions in found)  # 0: the class lacks the field
    texts = chunk.texts(java, system)
    named = zip(java.tolist(), system.tolist(), keys.tolist(), strict=True)
    return [texts[first] or texts[second] or f"thread {key}" for first, second, key in named]


def _events(columns: I64, runs: I64) -> Events:
    """Build an :class:`Events` object. ``runs`` is int64[N, 4], with one :meth:`ProfilerRun.row` per profiler run."""
    kind, stack, count, value, state, run, correlation = columns
    in_wall_mode, has_wall_beside, period_ns, wall_period_ns = runs[run].T
    # When wall time is sampled alongside another event, only the wall-time samples have a thread state.
    has_state = (state == ThreadState.RUNNABLE) | (state == ThreadState.SLEEPING)
    is_wall = (
        (kind == WALL_SAMPLE)
        | (kind == DATADOG_WALL_SAMPLE)
        | (kind == SAMPLE) & ((in_wall_mode | has_wall_beside & has_state) != 0)
    )
    return Events(
        kind=kind,
        stack=stack,
        count=count,
        value=value,
        period_ns=np.where(kind == CPU_TIME_SAMPLE, 1, np.where(is_wall, wall_period_ns, period_ns)),
        state=state,
        in_wall_mode=in_wall_mode,
        is_wall=is_wall.astype(np.int64),
        correlation=correlation,
    )


@dataclass(frozen=True, slots=True)
class _Part:
    events: I64  #: int64[7, E]: kind, stack, count, value, state, index of the run, correlation
    correlations: I64


_CORRELATION = 6


@dataclass(slots=True)
class _Tables:
    """Accumulates the tables of the chunks read so far."""

    name_bytes_left: int
    runs: list[ProfilerRun] = field(default_factory=lambda: [ProfilerRun()])
    dropped: Counter[str] = field(default_factory=Counter)
    functions: dict[str, int] = field(default_factory=dict)
    stacks: dict[bytes, int] = field(default_factory=dict)  #: stack index by its locations, packed as int64

    def add(self, chunk: ChunkColumns) -> _Part:
        """Add the stacks and functions that a chunk's events reference, and return the events."""
        rows = chunk.events
        is_setting = rows[:, 0] == SETTING
        run = self._follow_settings(chunk, np.flatnonzero(is_setting))[~is_setting]
        event_rows = rows[~is_setting]
        kind, stack = event_rows[:, 0], self.stacks_of(chunk, event_rows[:, 1])
        self.dropped.update(chunk.passed_over)
        without_stack = np.bincount(kind[stack < 0], minlength=len(EVENT_TYPES)).tolist()
        self.dropped.update(
            {event_type.name: count for event_type, count in zip(EVENT_TYPES, without_stack, strict=True) if count}
        )
        count, value = _apply_weights(kind, _in_nanoseconds(chunk, kind, event_rows[:, 2]), event_rows[:, 3])
        columns = kind, stack, count, value, _states_of(chunk, event_rows[:, 3]), run, event_rows[:, 4]
        return _Part(np.stack(columns), chunk.correlations)

    def _follow_settings(self, chunk: ChunkColumns, settings: I64) -> I64:
        """Return the index of the profiler run that each event belongs to.

        ``settings`` contains the row indexes of the events that record a setting. Each setting named ``event`` starts a
        new run, to which the following events belong. An interval setting applies to its whole run, including earlier
        events, because the JDK writes the setting after the samples. Settings carry over to the next chunk until that
        chunk overrides them.
        """
        names, class_ids = chunk.events[settings, 1], chunk.events[settings, 3]
        of_samples = np.isin(class_ids, chunk.sample_types)
        rows = {name: settings[_equals(chunk, names, name) & of_samples] for name in SAMPLE_SETTINGS}
        if (of_wall := np.isin(class_ids, chunk.wall_sample_types)).any():
            rows[WALL_INTERVAL] = settings[_equals(chunk, names, INTERVAL) & of_wall]
        rows[EVENT_SETTING] = settings[_equals(chunk, names, EVENT_SETTING)]
        if sum(map(len, rows.values())) > _MAX_SETTINGS:
            raise malformed(f"the recording has more than {_MAX_SETTINGS} sampling settings")
        first = len(self.runs)
        self.runs.append(replace(self.runs[-1]))
        for row, name in sorted((row, name) for name, of_name in rows.items() for row in of_name.tolist()):
            value = chunk.text(int(chunk.events[row, 2]))
            if name == EVENT_SETTING:
                self.runs.append(ProfilerRun(value))
            else:
                self.runs[-1].say(name, value)
        return first + np.searchsorted(rows[EVENT_SETTING], np.arange(len(chunk.events)), side="right")

    def stacks_of(self, chunk: ChunkColumns, keys: I64) -> I64:
        """Return the stack index of each event. Frames with an unknown method are omitted."""
        used, inverse = distinct(keys)
        pool = chunk.pools[Pool.STACK]
        rows = pool.find(used)
        starts, ends = pool.column(0, rows, 0), pool.column(1, rows, 0)
        frames = chunk.frames[rows_of(starts, ends)]
        functions = self._functions_of(chunk, frames[:, 0])
        lines = frames[:, 1]
        lines = np.where((lines < 0) | (lines >> (_LINE_BITS - 1) != 0), 0, lines)
        is_named = functions >= 0
        locations = (functions << _LINE_BITS | lines)[is_named].tobytes()
        bounds = (offsets_of(is_named.astype(np.int64))[offsets_of(ends - starts)] * _LOCATION_BYTES).tolist()
        stacks = self.stacks
        found = [
            stacks.setdefault(locations[start:end], len(stacks)) if row >= 0 else -1
            for row, (start, end) in zip(rows.tolist(), pairwise(bounds), strict=True)
        ]
        return np.array(found, np.int64)[inverse]

    def _functions_of(self, chunk: ChunkColumns, keys: I64) -> I64:
        """Return the function index for each method key, or -1 if the method or its class is unknown."""
        used, inverse = distinct(keys)
        methods, classes, symbols = (chunk.pools[pool] for pool in (Pool.METHOD, Pool.CLASS, Pool.SYMBOL))
        method_rows = methods.find(used)
        class_rows = np.where(method_rows < 0, -1, classes.find(methods.column(0, method_rows, 0)))
        names = symbols.column(0, symbols.find(methods.column(1, method_rows, 0)), -1)
        class_names = symbols.column(0, symbols.find(classes.column(0, class_rows, 0)), -1)
        known = chunk.texts(names, class_names)
        known.update({position: without_generated_parts(text) for position, text in known.items() if may_differ(text)})
        owners = [known[position] for position in class_names.tolist()]
        members = [known[position] for position in names.tolist()]
        self.name_bytes_left -= sum(map(len, owners)) + sum(map(len, members))
        if self.name_bytes_left < 0:
            raise too_large("the method names of the recording are too long in total")
        functions = self.functions
        found = [
            functions.setdefault(f"{owner}.{member}", len(functions)) if row >= 0 else -1
            for row, owner, member in zip(class_rows.tolist(), owners, members, strict=True)
        ]
        return np.array(found, np.int64)[inverse]


def _in_nanoseconds(chunk: ChunkColumns, kind: I64, value: I64) -> I64:
    """Return the event values, with ticks converted to nanoseconds."""
    if chunk.ticks_per_second in (0, NS_PER_SECOND):
        return value
    is_ticks = np.array([event_type.is_ticks for event_type in EVENT_TYPES])[kind]
    time_ns = np.rint(value * (NS_PER_SECOND / chunk.ticks_per_second))
    # Clipped values still fail the later overflow check.
    return np.where(is_ticks, np.clip(time_ns, -_MAX_FLOAT_NS, _MAX_FLOAT_NS).astype(np.int64), value)


def _apply_weights(kind: I64, value: I64, weight_bits: I64) -> tuple[I64, I64]:
    """Apply the sampling weights.

    A recorded event may represent several real events. Returns, for each recorded event, the number of real events and
    their total value.
    """
    is_sampled = np.array([bool(event_type.weight_field) for event_type in EVENT_TYPES])[kind]
    if not is_sampled.any():
        return np.ones_like(value), value
    weight = weight_bits.astype(np.int32).view(np.float32).astype(np.float64)
    weight = np.where(is_sampled & np.isfinite(weight) & (weight >= 1), weight, 1)
    total = np.clip(np.rint(value * weight), -_MAX_FLOAT_NS, _MAX_FLOAT_NS).astype(np.int64)
    count = np.clip(np.rint(weight), 1, _MAX_FLOAT_NS).astype(np.int64)
    return count, np.where(is_sampled, total, value)


def _equals(chunk: ChunkColumns, positions: I64, text: str) -> Mask:
    """Return a mask of the strings at ``positions`` that equal the ASCII string ``text``.

    Recordings have hundreds of settings, nearly all with byte-encoded names. These names are compared in bulk, without
    decoding.
    """
    raw = np.frombuffer(chunk.data, np.uint8)
    wanted = np.frombuffer(len(text).to_bytes(INT if chunk.is_plain else 1, "big") + text.encode(), np.uint8)
    encodings = raw[positions]
    byte_offsets = np.minimum(positions[:, None] + np.arange(1, len(wanted) + 1), len(raw) - 1)
    same = ((encodings == UTF8) | (encodings == LATIN1)) & (raw[byte_offsets] == wanted).all(axis=1)
    others = np.flatnonzero((encodings == UTF16) | (encodings == REFERENCE))
    if len(others) > _MAX_SETTINGS:
        raise malformed(f"the recording has more than {_MAX_SETTINGS} settings whose names are not written as bytes")
    same[others] = [chunk.text(position) == text for position in positions[others].tolist()]
    return np.asarray(same)


def _states_of(chunk: ChunkColumns, keys: I64) -> I64:
    """Return the ThreadState for each thread state key."""
    used, inverse = distinct(keys)
    pool = chunk.pools[Pool.STATE]
    positions = pool.column(0, pool.find(used), -1).tolist()
    states = [
        ThreadState.UNKNOWN if position < 0 else STATES.get(chunk.text(position), ThreadState.OTHER)
        for position in positions
    ]
    return np.array(states, np.int64)[inverse]
