"""Reads one JFR chunk into columns: its events and the constants that they reference."""

from collections.abc import Mapping
from dataclasses import dataclass

import numpy as np

from ingest.profiles.formats.errors import malformed
from ingest.profiles.formats.jfr import chunk_kernels as kernels
from ingest.profiles.formats.jfr import number_kernels as number
from ingest.profiles.formats.jfr.damage import damaged
from ingest.profiles.formats.jfr.event_types import (
    DATADOG_SAMPLE_NAME,
    DATADOG_WALL_SAMPLE_NAME,
    EVENT_TYPES,
    POOLS,
    SAMPLE_NAME,
    SETTING_NAME,
    SETTING_SLOTS,
    STACK_FIELD,
    TIMED_POOLS,
    TIMED_SLOTS,
    Pool,
)
from ingest.profiles.formats.jfr.header import ChunkExtent
from ingest.profiles.formats.jfr.layouts import FieldBudget, JfrClass, LayoutError, Slot, SlotKind, Step, compile_class
from ingest.profiles.formats.jfr.metadata import read_metadata
from ingest.profiles.formats.jfr.texts import reference_at, text_at
from ingest.profiles.stacks.columns import I64, U8

#: The event kind of settings, which follows the indexes of EVENT_TYPES.
SETTING = len(EVENT_TYPES)
#: The first event kind of events that are only counted.
_OTHERS = SETTING + 1
_STACK_ONLY = {STACK_FIELD: Slot(kernels.FIRST, SlotKind.REFERENCE)}
#: The supertype of all event classes. Event classes have no constant pools.
_EVENT_CLASS = "jdk.jfr.Event"
_NOT_READABLE = -1
#: Size estimates for preallocation. If the arrays turn out too small, the pools are read again with the exact sizes.
_BYTES_PER_CONSTANT, _BYTES_PER_FRAME = 16, 6


class ConstantPool:
    """One JFR constant pool, stored as two value columns that are looked up by key."""

    def __init__(self, rows: I64) -> None:
        """Index the rows of one pool, given as int64[n, CONSTANT_COLUMNS].

        If several rows share a key, the last row wins.
        """
        order = np.argsort(rows[:, 1], kind="stable")
        self._keys = rows[order, 1]
        self._values = rows[order, 2:]

    def find(self, keys: I64) -> I64:
        """Return the row of each key, or -1 if it is missing."""
        if not len(self._keys):
            return np.full(len(keys), -1, np.int64)
        found = np.searchsorted(self._keys, keys, side="right") - 1
        return np.where(self._keys[found] == keys, found, -1)

    def column(self, index: int, rows: I64, missing: int) -> I64:
        """Return one column's value for each of ``rows``. A row index of -1 yields ``missing``."""
        if not len(self._values):
            return np.full(len(rows), missing, np.int64)
        return np.where(rows < 0, missing, self._values[rows, index])


@dataclass(frozen=True, slots=True)
class ChunkColumns:
    """The columns of one chunk that the conversion needs."""

    data: bytes  #: the whole recording; string positions are offsets into it
    is_plain: bool
    events: I64  #: int64[E, EVENT_COLUMNS]; the first column is an index into EVENT_TYPES, or SETTING
    correlations: I64  #: int64[C, CORRELATION_COLUMNS]
    pools: Mapping[Pool, ConstantPool]
    frames: I64  #: int64[F, FRAME_COLUMNS], leaf first in each stack
    sample_types: tuple[int, ...]  #: class ids of execution samples
    wall_sample_types: tuple[int, ...]  #: class ids of wall-time samples that have their own settings
    ticks_per_second: int
    passed_over: Mapping[str, int]  #: counts of unsupported events that have a stack, by class name

    def text(self, position: int) -> str:
        """Return the string at ``position``. A reference to the string pool is resolved."""
        key = reference_at(self.data, position, self.is_plain)
        if key is not None:
            strings = self.pools[Pool.STRING]
            (position,) = strings.column(0, strings.find(np.array([key])), -1).tolist()
        return text_at(self.data, position, self.is_plain) if position >= 0 else ""

    def texts(self, *positions: I64) -> dict[int, str]:
        """Return the strings at the given positions. Position -1 is the empty string."""
        data, is_compressed, texts = self.data, not self.is_plain, {-1: ""}
        for position in {value for column in positions for value in column.tolist()} - {-1}:
            # Fast path for nearly all symbols: UTF-8 of less than 128 bytes.
            if is_compressed and data[position] == number.UTF8 and data[position + 1] < 128:
                start = position + 2
                texts[position] = data[start : start + data[position + 1]].decode("utf-8", "replace")
            else:
                texts[position] = self.text(position)
        return texts


def read_chunk(data: bytes, chunk: ChunkExtent, *, timed: bool = False) -> ChunkColumns:
    """Read one chunk of the recording ``data``. Raises ConversionError.

    By default, the events' values are read. If ``timed`` is set, their timestamps and threads are read instead.
    """
    raw = np.frombuffer(data, np.uint8)
    classes = read_metadata(data, raw, chunk.metadata, chunk.end, chunk.is_plain)
    events, correlations, checkpoints, passed_over = _read_events(raw, chunk, classes, timed)
    constants, frames = _read_pools(raw, chunk, classes, checkpoints, timed)
    return ChunkColumns(
        data=data,
        is_plain=chunk.is_plain,
        events=events,
        correlations=correlations,
        pools={pool: ConstantPool(constants[constants[:, 0] == pool]) for pool in Pool},
        frames=frames,
        sample_types=_ids_of(classes, SAMPLE_NAME, DATADOG_SAMPLE_NAME),
        wall_sample_types=_ids_of(classes, DATADOG_WALL_SAMPLE_NAME),
        ticks_per_second=chunk.ticks_per_second,
        passed_over=passed_over,
    )


def _ids_of(classes: Mapping[int, JfrClass], *names: str) -> tuple[int, ...]:
    return tuple([jfr_class.type_id for jfr_class in classes.values() if jfr_class.name in names])


class _Layouts:
    """Collects the compiled layouts of the JFR classes that a decoding kernel may encounter.

    A layout is the list of steps needed to read a value of the class. The layouts are returned sorted by class id.
    """

    def __init__(self, classes: Mapping[int, JfrClass]) -> None:
        self._classes = classes
        self._budget = FieldBudget(classes)
        self._rows: list[tuple[int, int, int, int]] = []
        self._steps: list[Step] = []

    def add(self, type_id: int, slots: Mapping[str, Slot], kind: int) -> None:
        """Add the layout of a JFR class. An invalid layout raises no error until a value of that class is actually
        read.
        """
        first = len(self._steps)
        try:
            self._steps += compile_class(self._classes, type_id, slots, first, self._budget)
        except LayoutError:
            first = _NOT_READABLE
        self._rows.append((type_id, first, len(self._steps), kind))

    def tables(self) -> tuple[I64, I64, I64]:
        """Return the class ids (int64[T]), the classes (int64[T, CLASS_COLUMNS]) and the steps (int64[S, 3])."""
        rows = np.array(sorted(self._rows), np.int64).reshape(-1, 1 + kernels.CLASS_COLUMNS)
        steps = np.array(self._steps, np.int64).reshape(-1, 3)
        return rows[:, 0].copy(), rows[:, 1:].copy(), steps


def _read_events(
    raw: U8, chunk: ChunkExtent, classes: Mapping[int, JfrClass], timed: bool
) -> tuple[I64, I64, I64, dict[str, int]]:
    """Return the tables of events, span contexts and checkpoints, and the numbers of skipped events.

    Only skipped events that have a stack are counted.
    """
    layouts = _Layouts(classes)
    wanted = {
        event_type.name: (index, TIMED_SLOTS if timed else event_type.slots)
        for index, event_type in enumerate(EVENT_TYPES)
    }
    wanted[SETTING_NAME] = (SETTING, SETTING_SLOTS)
    for type_id, jfr_class in classes.items():
        if jfr_class.name in wanted:
            index, slots = wanted[jfr_class.name]
            layouts.add(type_id, slots, index)
    # For unsupported events, read only the stack reference. Unsupported events that have a stack are reported as
    # dropped.
    others = [jfr_class for jfr_class in classes.values() if jfr_class.name not in wanted and _has_stack(jfr_class)]
    for kind, jfr_class in enumerate(others, _OTHERS):
        layouts.add(jfr_class.type_id, _STACK_ONLY, kind)
    types, table, steps = layouts.tables()
    is_readable = table[:, 0] != _NOT_READABLE
    if not is_readable[table[:, 2] < _OTHERS].all():
        raise malformed(f"the metadata at byte {chunk.metadata} describes an event type that cannot be read")
    types, table = types[is_readable], table[is_readable]
    has_labels = np.array(
        [event_type.has_labels for event_type in EVENT_TYPES] + [False] * (1 + len(others)), np.uint8
    )[table[:, 2]]
    report = np.zeros(kernels.REPORT_SIZE, np.int64)
    extent = chunk.events, chunk.end, chunk.is_plain
    _raise_for(kernels.count_events(raw, *extent, types, has_labels, report), report, "an event")
    events = np.empty((int(report[kernels.EVENTS]), kernels.EVENT_COLUMNS), np.int64)
    correlations = np.empty((int(report[kernels.CORRELATIONS]), kernels.CORRELATION_COLUMNS), np.int64)
    checkpoints = np.empty((int(report[kernels.CHECKPOINTS]), 2), np.int64)
    status = kernels.read_events(raw, *extent, types, table, steps, events, correlations, checkpoints, report)
    _raise_for(status, report, "an event")
    is_other = events[:, 0] >= _OTHERS
    counts = np.bincount(events[is_other & (events[:, 1] != 0), 0] - _OTHERS, minlength=len(others)).tolist()
    passed_over = {jfr_class.name: count for jfr_class, count in zip(others, counts, strict=True) if count}
    return events[~is_other], correlations[: int(report[kernels.CORRELATIONS])], checkpoints, passed_over


def _has_stack(jfr_class: JfrClass) -> bool:
    return jfr_class.super_type == _EVENT_CLASS and any(field.name == STACK_FIELD for field in jfr_class.fields)


def _read_pools(
    raw: U8, chunk: ChunkExtent, classes: Mapping[int, JfrClass], checkpoints: I64, timed: bool
) -> tuple[I64, I64]:
    """Return the tables of constants and frames."""
    layouts = _Layouts(classes)
    for type_id, jfr_class in classes.items():
        if jfr_class.super_type != _EVENT_CLASS:
            pool, slots = (TIMED_POOLS if timed else POOLS).get(jfr_class.name, (0, {}))
            layouts.add(type_id, slots, int(pool))
    types, table, steps = layouts.tables()
    report = np.zeros(kernels.REPORT_SIZE, np.int64)
    pool_bytes = int((checkpoints[:, 1] - checkpoints[:, 0]).sum())
    constant_count, frame_count = pool_bytes // _BYTES_PER_CONSTANT, pool_bytes // _BYTES_PER_FRAME
    while True:
        constants = np.empty((constant_count, kernels.CONSTANT_COLUMNS), np.int64)
        frames = np.empty((frame_count, kernels.FRAME_COLUMNS), np.int64)
        status = kernels.read_pools(raw, checkpoints, chunk.is_plain, types, table, steps, constants, frames, report)
        _raise_for(status, report, f"the constants of class {int(report[kernels.SUBJECT])}")
        found = int(report[kernels.CONSTANTS]), int(report[kernels.FRAMES])
        if found[0] <= constant_count and found[1] <= frame_count:
            return constants[: found[0]], frames[: found[1]]
        constant_count, frame_count = found


def _raise_for(status: int, report: I64, what: str) -> None:
    """Raise ConversionError if a kernel returned an error status."""
    if status != number.OK:
        raise damaged(status, int(report[kernels.ERROR_POSITION]), what)
