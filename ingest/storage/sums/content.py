"""Computes the rows of sum blocks from compacted blocks. All functions raise BlockDamagedError."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final, NamedTuple

import numpy as np

from ingest.profiles.coverage import ranges, union_by_key
from ingest.profiles.gauges import sample_label_names, validity_ends, with_unmarked_samples
from ingest.profiles.labels.labels import (
    LABEL_PROFILE_TYPE,
    LABEL_RETENTION_RULE,
    LABEL_SAMPLE_LABELS,
    fingerprint,
    label_value,
    sort_labels,
)
from ingest.profiles.labels.profile_type import is_gauge_id
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.stacks.columns import I64, U32, U64, Labels, Symbols, empty_symbols, no_traces
from ingest.storage.block.reader import Block
from ingest.storage.parts.content import PartContent
from ingest.storage.parts.grouping import distinct, group_rows, sum_by, union
from ingest.storage.parts.label_matrix import LabelMatrix
from ingest.storage.parts.labelled_series import LabelledSeries
from ingest.storage.parts.part import Rows
from ingest.storage.parts.sample_groups import offsets_of
from ingest.storage.parts.sample_kernels import cell_totals
from ingest.storage.parts.weighting import have_sessions, processes
from ingest.storage.rollups.groups import LabelCombinations, read_batches
from ingest.storage.sums.labels import retained_labels
from ingest.storage.sums.manifest import STEP_NS
from ingest.storage.sums.reader import LABEL_INTEGRAL
from phlareweb.common.time_units import NS_PER_HOUR

#: These two bound the memory to about 200 MB: the sums by stack of one block, and the gauge rows of a window.
MAX_SAMPLES: Final = 2 << 20
MAX_GAUGE_ROWS: Final = 3 << 20


class NotSummableError(Exception):
    """Sums would be too large or inexact, so queries must read the profiles."""


class SummedContent(NamedTuple):
    content: PartContent
    dropped: frozenset[str]  #: the labels that were summed over
    steps: Mapping[int, PartContent] = {}  #: the content of step blocks, by hour


def hourly_sums(block: Block, hours: Sequence[int], preferred: Collection[str], with_steps: bool) -> SummedContent:
    """Sum a block's samples in the ascending ``hours`` by labels, hour and stack. Raises NotSummableError.

    Steps retain only stacks of one frame, such as a histogram's buckets. All others are summed at the root.
    """
    series = np.arange(len(block.series))
    table = LabelledSeries(block, *block.series_label_sets(series)) if block.has_label_sets else block.series
    names, every = {*table.label_names(), *block.series.label_names()}, np.arange(len(table))
    usable = names - {LABEL_RETENTION_RULE, LABEL_INTEGRAL}
    retained = retained_labels(usable, lambda name: table.column(name, every).codes + 1, preferred)
    combinations = LabelCombinations(block, retained)
    # A label may be the sender's in one combination and the sample's in another.
    numbers: dict[Labels, int] = {}
    series_of = np.array([numbers.setdefault(labels, len(numbers)) for labels in combinations.labels()], np.int64)
    symbols, starts_ns = block.symbols(), np.array(hours) * NS_PER_HOUR
    flat_node = np.where(symbols.node_parent == 0, np.arange(symbols.node_count), 0).astype(np.uint32)
    by_hour = _IntervalSums(list(numbers), starts_ns, NS_PER_HOUR)
    by_step = {
        hour: _IntervalSums(by_hour.labels, hour * NS_PER_HOUR + np.arange(0, NS_PER_HOUR, STEP_NS), STEP_NS)
        for hour in (hours if with_steps else ())
    }
    for batch in read_batches(block):
        row_series = series_of[combinations.numbers(batch.series, batch.label_set)]
        by_hour.add(row_series, batch.time_ns, batch.offsets, batch.node, batch.value)
        for sums in by_step.values():
            sums.add(row_series, batch.time_ns, batch.offsets, flat_node[batch.node], batch.value)
    origin = fingerprint((("block", block.part_id),))
    steps = {hour: sums.content(origin, symbols) for hour, sums in by_step.items()}
    return SummedContent(by_hour.content(origin, symbols), frozenset(names - retained), steps)


def hourly_integrals(blocks: Iterable[Block], hours: Sequence[int], preferred: Collection[str]) -> SummedContent:
    """Integrate the gauges in ``hours`` over time. ``blocks`` has all profiles in the windows of those hours.

    Each interval that a series covers becomes a row with its average, rounded down, and a row of one nanosecond with
    the remainder. Raises NotSummableError.
    """
    labels, by_type = _gauge_rows(blocks)
    matrix = LabelMatrix.of(labels)
    # With a matcher on a sample label, the covered time includes that of the process's other samples.
    of_samples = {name for own in labels for name in sample_label_names(label_value(own, LABEL_SAMPLE_LABELS))}
    retained = retained_labels(set(matrix.names) - of_samples - {LABEL_INTEGRAL}, matrix.column, preferred)
    numbers: dict[Labels, int] = {}
    reduced = (sort_labels([(LABEL_INTEGRAL, "1"), *(pair for pair in own if pair[0] in retained)]) for own in labels)
    series_of = np.array([numbers.setdefault(own, len(numbers)) for own in reduced], np.int64)
    integrals = (_integrals(np.concatenate(pieces, axis=1), series_of, hours) for pieces in by_type)
    series, start_ns, length_ns, value = np.concatenate([np.zeros((4, 0), np.int64), *integrals], axis=1)
    rows, root = SumRows(series, start_ns, length_ns, np.ones_like(series)), np.zeros_like(series)
    content = sum_content(list(numbers), rows, 0, empty_symbols(), (np.arange(len(series) + 1), root, value))
    return SummedContent(content, frozenset(matrix.names) - retained)


def row_hashes(block: Block, rows: Rows) -> U64:
    """Return a hash of each row's identity."""
    return block.series.fingerprints()[rows.series] ^ rows.id_hi ^ (rows.id_lo * np.uint64(0x9E3779B97F4A7C15))


def check_distinct(*hashes: U64) -> None:
    """Raise NotSummableError if a row may occur twice, as in compacted blocks that overlap."""
    if len(union(*hashes)) < sum(map(len, hashes)):
        raise NotSummableError("two compacted blocks have the same profile")


class SumRows(NamedTuple):
    series: I64
    time_ns: I64
    duration_ns: I64
    profiles: I64


class SampleSums:
    """Adds up values by cell and node, in bounded memory."""

    def __init__(self) -> None:
        self._pieces = [np.zeros((3, 0), np.int64)]

    def add(self, piece: I64) -> None:
        """Add a result of :func:`cell_totals`. Raises NotSummableError."""
        self._pieces.append(piece)
        if sum(piece.shape[1] for piece in self._pieces) > MAX_SAMPLES:
            self._pieces = [self._totals()]
            if self._pieces[0].shape[1] > MAX_SAMPLES * 3 // 4:
                raise NotSummableError("too many distinct stacks")

    def of_cells(self, cells: I64) -> tuple[I64, I64, I64]:
        """Return the offsets, nodes and values of the ascending ``cells``, which include all that have values."""
        cell, node, value = self._totals()
        return np.append(np.searchsorted(cell, cells), len(cell)), node, value

    def _totals(self) -> I64:
        cell, node, value = np.concatenate(self._pieces, axis=1)
        return np.array(sum_by((cell, node), value))


class _IntervalSums:
    """Adds up rows by series, interval and stack. The intervals are ascending multiples of their length."""

    def __init__(self, labels: Sequence[Labels], starts_ns: I64, length_ns: int) -> None:
        self.labels, self._starts_ns, self._length_ns = labels, starts_ns, length_ns
        self._profiles, self._samples = np.zeros(len(labels) * len(starts_ns), np.int64), SampleSums()

    def add(self, series: I64, time_ns: I64, offsets: I64, node: U32, value: I64) -> None:
        """Skips the rows outside the intervals. Raises NotSummableError."""
        interval = np.searchsorted(self._starts_ns, time_ns, side="right") - 1
        at = np.flatnonzero((interval >= 0) & (time_ns < self._starts_ns[interval] + self._length_ns))
        cell = series[at] * len(self._starts_ns) + interval[at]
        self._profiles += np.bincount(cell, minlength=len(self._profiles))
        self._samples.add(cell_totals(node, value, offsets[at], np.diff(offsets)[at], cell))

    def content(self, origin: int, symbols: Symbols) -> PartContent:
        cells = np.flatnonzero(self._profiles)
        series, interval = np.divmod(cells, len(self._starts_ns))
        rows = SumRows(series, self._starts_ns[interval], np.full(len(cells), self._length_ns), self._profiles[cells])
        return sum_content(self.labels, rows, origin, symbols, self._samples.of_cells(cells))


def _gauge_rows(blocks: Iterable[Block]) -> tuple[list[Labels], Collection[list[I64]]]:
    """Return the gauges' series and, for each type, pieces of the columns that :func:`_integrals` takes."""
    numbers: dict[Labels, int] = {}
    by_type: dict[str, list[I64]] = {}
    count = 0
    for block in blocks:
        for kind in filter(is_gauge_id, block.series.label_values(LABEL_PROFILE_TYPE)):
            series = block.select_series([Matcher(LABEL_PROFILE_TYPE, "=", kind)])
            rows = block.rows(series, block.min_time_ns, block.max_time_ns + 1)
            if (count := count + len(rows)) > MAX_GAUGE_ROWS:
                raise NotSummableError("too many profiles of gauges")
            own = [numbers.setdefault(block.series.labels(number), len(numbers)) for number in series.tolist()]
            process = processes(block, rows.series)
            process = with_unmarked_samples(process, rows.time_ns, rows.series.astype(np.int64), block.series.labels)
            hashes = process.view(np.int64), row_hashes(block, rows).view(np.int64)
            number = np.array(own)[np.searchsorted(series, rows.series)]
            has_session = have_sessions(block, rows.series).astype(np.int64)
            columns = *hashes, number, rows.time_ns, block.durations(rows.row_index), has_session, rows.total
            by_type.setdefault(kind, []).append(np.array(columns))
    return list(numbers), by_type.values()


def _integrals(columns: I64, series_of: I64, hours: Sequence[int]) -> I64:
    """Return the series, start, length and value of the rows for one profile type."""
    process, identity, number, time_ns, duration_ns, has_session, total = columns
    check_distinct(identity.view(np.uint64))
    end_ns, first = (
        validity_ends(process.view(np.uint64), time_ns, duration_ns, has_session > 0),
        time_ns // NS_PER_HOUR,
    )
    row, hour = ranges(first, (end_ns - 1) // NS_PER_HOUR - first + 1)
    row, hour = (column[np.isin(hour, hours)] for column in (row, hour))
    start_ns, end_ns = np.maximum(time_ns[row], hour * NS_PER_HOUR), np.minimum(end_ns[row], (hour + 1) * NS_PER_HOUR)
    member, cell = group_rows((series_of[number[row]], hour - hours[0]), len(row))
    covered, since_ns, until_ns = union_by_key(cell, start_ns, end_ns)
    positions = covered * NS_PER_HOUR + since_ns % NS_PER_HOUR, cell * NS_PER_HOUR + start_ns % NS_PER_HOUR
    interval = np.searchsorted(*positions, side="right") - 1
    integral = np.bincount(interval, total[row] * (end_ns - start_ns).astype(np.float64), len(covered))
    average, remainder = np.divmod(integral, until_ns - since_ns)
    if not ((average >= 1) & (average < 2**63)).all():
        raise NotSummableError("the average of a gauge is out of range")
    series = series_of[number[row[member]]][covered]
    whole = series, since_ns, until_ns - since_ns, average.astype(np.int64)
    rest = np.array((series, since_ns, np.ones_like(series), remainder.astype(np.int64)))
    return np.concatenate((whole, rest[:, rest[3] > 0]), axis=1)


def sum_content(
    labels: Sequence[Labels], rows: SumRows, origin: int, symbols: Symbols, samples: tuple[I64, I64, I64]
) -> PartContent:
    """``origin`` distinguishes the ids of the rows from those that another block gives the same series and hour."""
    (used, row_series), (offsets, node, value) = distinct(rows.series), samples
    series = tuple(labels[number] for number in used.tolist())
    return PartContent(
        series=series,
        fingerprints=np.array(list(map(fingerprint, series)), np.uint64),
        symbols=symbols,
        row_series=row_series,
        time_ns=rows.time_ns,
        id_hi=rows.time_ns.astype(np.uint64),
        id_lo=rows.duration_ns.astype(np.uint64) ^ np.uint64(origin),
        duration_ns=rows.duration_ns,
        period=rows.profiles,
        total=np.diff(offsets_of(value)[offsets]),
        sample_offsets=offsets,
        sample_node=node.astype(np.uint32),
        sample_value=value,
        sample_span=np.zeros(0, np.uint64),
        sample_trace=no_traces(),
    )
