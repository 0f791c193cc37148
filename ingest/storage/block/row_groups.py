"""Reads ``profiles.parquet`` one row group at a time, for scanning blocks that are larger than memory."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import cache
from typing import Any

import numpy as np

from ingest.profiles.stacks.columns import I64, U32, U64, no_traces
from ingest.storage.block import schema
from ingest.storage.block.errors import reading
from ingest.storage.block.list_columns import flat_lists
from ingest.storage.block.meta import BlockMeta
from ingest.storage.block.spans import read_spans
from ingest.storage.block.symbol_tables import column
from ingest.storage.parts.sample_groups import SampleGroups, offsets_of
from ingest.storage.parts.sample_kernels import row_totals


@dataclass(frozen=True, slots=True)
class RowGroupSamples:
    """The samples of one row group."""

    offsets: I64  #: int64[rows+1]
    node: U32
    value: I64
    span: U64  #: empty if not requested or not in the row group
    trace: U64  #: uint64[n, 2]; uint64[0, 2] if not requested or not in the row group

    @property
    def memory_bytes(self) -> int:
        return sum(array.nbytes for array in (self.offsets, self.node, self.value, self.span, self.trace))


@dataclass(frozen=True, slots=True)
class GroupRows:
    """The metadata of the rows in one row group, as columns of equal length. Samples are not included."""

    series: I64
    time_ns: I64
    id_hi: U64
    id_lo: U64
    duration_ns: I64
    period: I64
    total: I64


@dataclass(frozen=True, slots=True)
class GroupExtent:
    """The bounds and size of one row group, from the footer."""

    first_series: int
    last_series: int  #: inclusive
    min_time_ns: int
    max_time_ns: int  #: inclusive
    rows: int
    samples: int
    size_bytes: int  #: compressed


class RowGroups:
    """Reads a block's rows and samples by row group. Only the footer is cached. Methods raise BlockDamagedError."""

    def __init__(self, meta: BlockMeta, open_file: Callable[[str], Any]) -> None:
        """``open_file`` opens one of the block's Parquet files by name."""
        self._meta = meta
        self._open_file = cache(open_file)
        self._file = file = self._open_file(schema.PROFILES)
        self.row_count = meta.stats.rows
        with reading(meta.ulid, schema.PROFILES):
            self.extents = [_extent(file.metadata.row_group(group)) for group in range(file.metadata.num_row_groups)]

    @property
    def has_spans(self) -> bool:
        """Return whether samples have span ids."""
        return "span_ids" in self._file.schema_arrow.names or schema.SPANS in self._meta.formats

    def times(self, group: int) -> I64:
        """Return the times of the rows of a group."""
        with reading(self._meta.ulid, schema.PROFILES):
            times: I64 = column(self._file.read_row_group(group, ["time_ns"], use_threads=False), "time_ns", np.int64)
            return times

    def rows(self, group: int) -> GroupRows:
        """Return the rows of a group."""
        names = ["series_index", "time_ns", "profile_id", "duration_ns", "period", "total_value"]
        with reading(self._meta.ulid, schema.PROFILES):
            table = self._file.read_row_group(group, names, use_threads=False)
            ids = id_halves(table["profile_id"])
            series = column(table, "series_index", np.int64)
            if len(series) and int(series.max()) >= self._meta.stats.series:
                raise ValueError(
                    f"series_index {int(series.max())} is out of range: the block has {self._meta.stats.series} series"
                )
            times, durations, periods, totals = (
                column(table, name, np.int64) for name in ("time_ns", "duration_ns", "period", "total_value")
            )
            return GroupRows(series, times, ids[:, 0], ids[:, 1], durations, periods, totals)

    def samples(self, group: int, with_spans: bool = True, with_traces: bool = True) -> RowGroupSamples:
        """Return the samples of a row group, after checking that each row's samples add up to its stored total."""
        with reading(self._meta.ulid, schema.PROFILES):
            totals = column(
                self._file.read_row_group(group, ["total_value"], use_threads=False), "total_value", np.int64
            )
        return read_samples(self._meta, self._open_file, group, totals, with_spans, with_traces)

    def sample_groups(self, group: int, samples: RowGroupSamples) -> SampleGroups:
        """Return the sample groups of a row group, after checking that they add up to its ``samples``."""
        if not self._meta.has_label_sets:
            return SampleGroups.unlabelled(np.diff(samples.offsets))
        found = read_sample_groups(self._meta, self._open_file, group)
        with reading(self._meta.ulid, schema.PROFILES):
            if not np.array_equal(offsets_of(found.size)[found.offsets], samples.offsets):
                raise ValueError(f"row group {group}: label_set_sizes do not sum to the number of samples")
        return found


def read_sample_groups(meta: BlockMeta, open_file: Callable[[str], Any], group: int) -> SampleGroups:
    """Read the sample groups of one row group of a block with label sets."""
    file = open_file(schema.PROFILES)
    with reading(meta.ulid, schema.PROFILES):
        table = file.read_row_group(group, columns=["label_set_ids", "label_set_sizes"], use_threads=False)
        (offsets, label_set), (size_offsets, size) = map(flat_lists, table.columns)
        if len(offsets) != file.metadata.row_group(group).num_rows + 1 or not np.array_equal(offsets, size_offsets):
            raise ValueError(f"row group {group}: lists of unequal length")
        check_label_sets(meta, label_set)
        return SampleGroups(offsets, label_set, size)


def check_label_sets(meta: BlockMeta, ids: U32) -> None:
    """Raise ValueError unless the block has all of these label sets."""
    count = meta.file(schema.LABEL_SETS).rows
    if len(ids) and int(ids.max()) >= count:
        raise ValueError(f"label_set_id {int(ids.max())} is out of range: the block has {count} label sets")


def read_samples(
    meta: BlockMeta, open_file: Callable[[str], Any], group: int, totals: I64, with_spans: bool, with_traces: bool
) -> RowGroupSamples:
    """Read the samples of one row group. Validates the node numbers, and each row's sum against its total."""
    file, with_traces = open_file(schema.PROFILES), with_traces and meta.has_traces
    with reading(meta.ulid, schema.PROFILES):
        names = ["stack_ids", "values"]
        if schema.SPANS in meta.formats and (with_spans or with_traces):
            lists = column(file.read_row_group(group, ["span_list_id"], use_threads=False), "span_list_id", np.int64)
            names += ["span_indexes"] * bool(lists.any())
        else:
            names += ["span_ids"] * (with_spans and "span_ids" in file.schema_arrow.names) + ["trace_ids"] * with_traces
        table = file.read_row_group(group, columns=[f"{name}.list.element" for name in names], use_threads=False)
        flat = {name: flat_lists(table[name]) for name in names}
        offsets, node = flat["stack_ids"]
        value = flat["values"][1]
        if len(offsets) != len(totals) + 1 or any(not np.array_equal(offsets, other) for other, _ in flat.values()):
            raise ValueError(f"row group {group}: lists of unequal length")
        nodes = meta.file(schema.STACKS).rows + 1  # the root has no row
        if len(node) and int(node.max()) >= nodes:
            raise ValueError(f"stack_id {int(node.max())} is out of range: the block has {nodes} stacks")
        every, sums = np.zeros(0, np.bool_), np.zeros(len(totals), np.int64)
        row_totals(node, value, every, every, offsets[:-1], np.diff(offsets), np.arange(len(totals)), sums)
        if not np.array_equal(sums, totals):
            raise ValueError(f"row group {group}: values do not sum to total_value")
        span = flat["span_ids"][1] if "span_ids" in flat else np.zeros(0, np.uint64)
        trace = flat["trace_ids"][1] if "trace_ids" in flat else no_traces()
        if "span_indexes" not in flat:
            return RowGroupSamples(offsets, node, value, span, trace)
    with reading(meta.ulid, schema.SPANS):
        spans, traces = read_spans(open_file(schema.SPANS), lists, offsets, flat["span_indexes"][1])
    return RowGroupSamples(offsets, node, value, spans if with_spans else span, traces if with_traces else trace)


def id_halves(ids: Any) -> U64:
    """Split a column of 16-byte ids into their big-endian halves, as uint64[n, 2]."""
    halves = [np.frombuffer(chunk.buffers()[1], ">u8")[2 * chunk.offset :][: 2 * len(chunk)] for chunk in ids.chunks]
    return np.concatenate([np.zeros(0, np.uint64), *halves]).astype(np.uint64).reshape(-1, 2)


def _extent(group: Any) -> GroupExtent:
    columns = {group.column(number).path_in_schema: group.column(number) for number in range(group.num_columns)}
    series, time_ns = columns["series_index"].statistics, columns["time_ns"].statistics
    if not (series and series.has_min_max and time_ns and time_ns.has_min_max):
        raise ValueError("a row group has no statistics")
    return GroupExtent(
        series.min, series.max, time_ns.min, time_ns.max, group.num_rows, columns[schema.STACK_IDS].num_values,
        sum(column.total_compressed_size for column in columns.values()),
    )  # fmt: skip
