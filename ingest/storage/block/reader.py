"""Reads a block directory, to serve queries for data that is no longer in a head."""

import functools
import threading
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, ClassVar, Final, Protocol

import numpy as np

from ingest.profiles.function_sums import FunctionSums
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.sample_filter import EVERY_SAMPLE, SampleFilter
from ingest.profiles.stacks.columns import (
    I64,
    U32,
    StackProfile,
    Symbols,
    empty_stack_profile,
    empty_symbols,
    no_traces,
)
from ingest.profiles.stacks.symbols import merge_profiles
from ingest.scheduling.cancellation import check_wanted
from ingest.storage.block import schema
from ingest.storage.block.errors import BlockDamagedError
from ingest.storage.block.files import BlockFiles, Fetch
from ingest.storage.block.label_columns import StoredLabels
from ingest.storage.block.meta import META_FILE, BlockMeta
from ingest.storage.block.result_cache import BlockResultCache
from ingest.storage.block.row_columns import GroupBounds, RowColumns, group_bounds, joined, read_rows
from ingest.storage.block.row_groups import RowGroups, RowGroupSamples, read_sample_groups, read_samples
from ingest.storage.block.sample_cache import SampleCache
from ingest.storage.block.series_columns import BlockSeries
from ingest.storage.block.stack_totals import add_totals
from ingest.storage.block.symbol_groups import PartialSymbols, SymbolFiles
from ingest.storage.block.symbol_tables import column, decoded_bytes_of_files
from ingest.storage.parts.content import PartContent
from ingest.storage.parts.function_sums import merge_functions
from ingest.storage.parts.node_sums import NodeSums
from ingest.storage.parts.part import Rows, SeriesDigest, SeriesMatch, empty_rows
from ingest.storage.parts.sample_groups import SampleGroups
from ingest.storage.parts.sample_sums import SampleRun, SpanTotals, merge_samples, totals_of_rows, totals_of_spans

_SYMBOL_FILES: Final = (schema.STACKS, schema.LOCATIONS, schema.FUNCTIONS, schema.MAPPINGS)
#: A valid meta.json is a few KiB; a much larger file is corrupt.
_MAX_META_BYTES: Final = 16 * 1024 * 1024
#: Size of each block's result cache. A flame graph of one service is about 30 kB.
_RESULT_CACHE_BYTES: Final = 1 << 20


class BlockAttachment(Protocol):
    """Data that a specialized reader, such as the reader of metrics blocks, caches on a :class:`Block`."""

    @property
    def memory_bytes(self) -> int:
        """Memory use of the cached data."""


class Block:
    """A block on the local disk. Implements :class:`~ingest.storage.parts.part.Part`. Thread-safe.

    Series, symbols and each row group's metadata are loaded on first use and cached until :meth:`forget`. Samples are
    read per row group, and cached only in ``sample_cache``. Methods that read raise BlockDamagedError, naming the file,
    if the data is invalid.
    """

    meta_file: ClassVar[str] = META_FILE

    def __init__(
        self, directory: Path, meta: BlockMeta, sample_cache: SampleCache | None = None, fetch: Fetch | None = None
    ) -> None:
        self.directory = directory
        self.meta = meta
        self._sample_cache, self._fetch = sample_cache, fetch
        self._lock = threading.RLock()
        self._files = BlockFiles(directory, meta, fetch)
        self._series: BlockSeries | None = None
        self._label_sets: StoredLabels | None = None
        self._groups: GroupBounds | None = None
        self._rows: dict[int, RowColumns] = {}
        self._rows_bytes = 0
        self._symbols: tuple[PartialSymbols, ...] = ()
        self.results = BlockResultCache(_RESULT_CACHE_BYTES)  #: query results, cached by callers
        self.recent_matches: dict[tuple[Matcher, ...], SeriesMatch] = {}
        self.attached: BlockAttachment | None = None  #: set by callers; cleared by :meth:`forget`

    @classmethod
    def open(cls, directory: Path, sample_cache: SampleCache | None = None) -> Block:
        """Open the block in ``directory``, which is named by its ULID. Checks the metadata and all file sizes."""
        return cls(directory, read_meta(directory, cls.meta_file), sample_cache)

    @property
    def part_id(self) -> str:
        """The block's ULID."""
        return self.meta.ulid

    @property
    def tenant(self) -> str:
        return self.meta.tenant

    @property
    def owner(self) -> str:
        """Id of the instance that wrote the block."""
        return self.meta.owner

    @property
    def min_time_ns(self) -> int:
        """Time of the earliest row; 0 without rows."""
        return self.meta.min_time_ns

    @property
    def max_time_ns(self) -> int:
        """Time of the latest row, inclusive; -1 without rows."""
        return self.meta.max_time_ns

    @property
    def sample_count(self) -> int:
        """Total number of samples in all rows."""
        return self.meta.stats.samples

    @property
    def size_bytes(self) -> int:
        """Total size of the data files."""
        return self.meta.size_bytes

    @property
    def series(self) -> BlockSeries:
        """Labels and fingerprint of each series."""
        with self._lock:
            if self._series is None:
                self._series = BlockSeries(self._files)
            return self._series

    @property
    def is_compacted(self) -> bool:
        return self.meta.level > 1

    @property
    def has_label_sets(self) -> bool:
        return self.meta.has_label_sets

    @property
    def profiles_column(self) -> str:
        """The column with the number of profiles in each row. Empty if every row is one profile."""
        return "label_set_count" if self.has_label_sets else ""

    @property
    def label_sets(self) -> StoredLabels | None:
        """The distinct sample labels, if the block has any."""
        with self._lock:
            if self._label_sets is None and self.has_label_sets:
                self._label_sets = StoredLabels(self._files, schema.LABEL_SETS)
            return self._label_sets

    @property
    def has_details(self) -> bool:
        """Return whether :meth:`forget_details` would free memory."""
        return bool(self._symbols or (self.has_label_sets and self._rows))

    @property
    def memory_bytes(self) -> int:
        """Memory used by cached data."""
        cached = sum(part.memory_bytes for part in (self._files, self._series, self._label_sets) if part is not None)
        cached += self._rows_bytes
        cached += sum(match.possible.nbytes + match.undecided.nbytes for match in list(self.recent_matches.values()))
        cached += attached.memory_bytes if (attached := self.attached) is not None else 0
        return cached + sum(symbol.memory_bytes for symbol in self._symbols) + self.results.memory_bytes

    def forget(self) -> None:
        """Drop all cached data. The next read loads it again."""
        with self._lock:
            self._files = BlockFiles(self.directory, self.meta, self._fetch)
            self._series, self._label_sets, self._symbols = None, None, ()
            self._groups, self._rows, self._rows_bytes = None, {}, 0
            self.attached = None
            self.results.clear()
            self.recent_matches.clear()

    def forget_details(self) -> None:
        """Drop the cached symbols. With label sets, drop the rows too: a query needs few of the many row groups."""
        with self._lock:
            self._symbols = ()
            if self.has_label_sets:
                self._rows, self._rows_bytes = {}, 0

    def select_series(self, matchers: Sequence[Matcher]) -> I64:
        """Return the indexes of the series that satisfy all matchers, ascending."""
        return self.series.select(matchers)

    def rows(self, series: I64, start_ns: int, end_ns: int) -> Rows:
        """Return the rows of these series with ``start_ns <= time < end_ns``, ordered by (series, time, id)."""
        if len(series) == 0 or start_ns > self.max_time_ns or end_ns <= self.min_time_ns:
            return empty_rows()
        groups = self._row_bounds()
        matching = groups.matching(series, start_ns, end_ns)
        columns = self._row_columns(matching)
        wanted = np.zeros(self.meta.stats.series, np.bool_)
        wanted[series] = True
        mask = wanted[columns.series]
        if start_ns > self.min_time_ns:
            mask &= columns.time_ns >= start_ns
        if end_ns <= self.max_time_ns:
            mask &= columns.time_ns < end_ns
        index = np.flatnonzero(mask).astype(np.int64)
        numbers = [np.arange(*groups.starts[group : group + 2], dtype=np.int64) for group in matching]
        return Rows(
            np.concatenate([np.zeros(0, np.int64), *numbers])[index],
            columns.series[index],
            columns.time_ns[index],
            columns.id_hi[index],
            columns.id_lo[index],
            columns.total[index],
            columns.profiles[index].astype(np.int64),
        )

    def sample_groups(self, row_index: I64) -> SampleGroups:
        """Return the groups of at least one row."""
        cache, open_file, pieces = self._sample_cache, functools.cache(self._files.open), []
        for group, at, rows in self._by_row_group(row_index):
            read = functools.partial(read_sample_groups, self.meta, open_file, group)
            pieces.append((at, (cache.sample_groups(self.part_id, group, read) if cache else read()).take(rows)))
        return SampleGroups.interleaved(pieces)

    def series_label_sets(self, series: I64) -> tuple[I64, I64]:
        """Return the sorted (series, label set) pairs that occur in these series, without reading their rows."""
        return self.series.label_sets(series)

    def digests(self, series: I64) -> SeriesDigest:
        """Return the stored digest of each series' rows, without reading the rows."""
        return self.series.digests(series)

    def durations(self, row_index: I64) -> I64:
        """Return the duration of each of these rows. Durations are not cached, because few queries need them."""
        found = np.zeros(len(row_index), np.int64)
        file = self._files.open(schema.PROFILES)
        for group, at, rows in self._by_row_group(row_index):
            with self._files.reading(schema.PROFILES):
                table = file.read_row_group(group, columns=["duration_ns"], use_threads=False)
                found[at] = column(table, "duration_ns", np.int64)[rows]
        return found

    def merge(self, row_index: I64, by_name: bool, choice: SampleFilter = EVERY_SAMPLE) -> StackProfile:
        """Sum these rows' values per stack. See :meth:`ingest.storage.parts.part.Part.merge`."""
        merged = merge_samples(self, row_index, by_name, choice)
        if by_name or self.meta.level == 1:
            return merged
        # A compacted block stores a stack once per service. Merging combines those duplicates.
        return merge_profiles((merged, empty_stack_profile()))

    def merge_functions(self, row_index: I64, cells: Sequence[I64]) -> tuple[StackProfile, FunctionSums]:
        """Sum these rows' values per function. See :meth:`ingest.storage.parts.part.Part.merge_functions`."""
        return merge_functions(self, row_index, cells)

    def row_totals(self, row_index: I64, choice: SampleFilter) -> I64:
        """Sum the values of each row. See :meth:`ingest.storage.parts.part.Part.row_totals`."""
        return totals_of_rows(self, row_index, choice)

    def span_totals(self, row_index: I64, choice: SampleFilter) -> Iterator[SpanTotals]:
        """Sum the values of each span. See :meth:`ingest.storage.parts.part.Part.span_totals`."""
        return totals_of_spans(self, row_index, choice)

    def known_sums(self, row_index: I64, sums: NodeSums) -> I64:
        """Add precomputed sums to ``sums``, and return the rows that they do not cover.

        Each precomputed sum covers one service and profile type, and is used only if the query needs every row of that
        service and type. See :class:`~ingest.storage.parts.sample_sums.SampleSource`.
        """
        if self.meta.level == 1 or np.any(row_index[1:] <= row_index[:-1]):
            return row_index
        kinds = self.series.kinds()
        first_rows = self.series.first_rows()[kinds]
        places = np.searchsorted(row_index, first_rows)
        is_whole = np.diff(places) == np.diff(first_rows)
        whole = np.flatnonzero(is_whole & (np.diff(first_rows) > 0))
        if not len(whole):
            return row_index
        stacks = self._row_bounds().stacks_of(int(row_index[0]), int(row_index[-1]))
        file = self._files.open(schema.STACKS)
        with self._files.reading(schema.STACKS):
            known = np.searchsorted(kinds, add_totals(file, kinds[whole], stacks, sums))
        left = np.ones(len(row_index), np.bool_)
        for first, end in zip(places[known].tolist(), places[known + 1].tolist(), strict=True):
            left[first:end] = False
        return row_index[left]

    def runs(self, row_index: I64, with_spans: bool, with_traces: bool) -> Iterator[SampleRun]:
        """Yield the samples of these rows, as one ``SampleRun`` per row group."""
        cache = None if with_spans or with_traces else self._sample_cache
        open_file = functools.cache(self._files.open)
        for group, at, picked in self._by_row_group(row_index):
            read = functools.partial(self._samples, open_file, group, with_spans, with_traces)
            samples = cache.samples(self.part_id, group, read) if cache else read()
            offset = samples.offsets[picked]
            count = samples.offsets[picked + 1] - offset
            yield SampleRun(at, offset, count, samples.node, samples.value, samples.span, samples.trace)

    def row_groups(self) -> RowGroups:
        """Return a reader that loads one row group at a time, for compaction."""
        return RowGroups(self.meta, self._files.open)

    def content(self) -> PartContent:
        """Load the whole block, with rows in (series, time, id) order."""
        every = range(len(self._row_bounds().starts) - 1)
        columns, symbols = self._row_columns(every), self.symbols()
        file = self._files.open(schema.PROFILES)
        groups = [self._samples(self._files.open, group, True, True) for group in every]
        with self._files.reading(schema.PROFILES):
            rest = file.read(columns=["duration_ns", "period"])
            duration_ns, period = column(rest, "duration_ns", np.int64), column(rest, "period", np.int64)
        counts = np.concatenate([np.zeros(1, np.int64), *(np.diff(group.offsets) for group in groups)])
        nothing = np.zeros(0, np.uint32)
        has_spans = any(len(group.span) for group in groups)  # ``resize`` gives zeros to the row groups without ids
        return PartContent(
            series=tuple(self.series.all_labels()),
            fingerprints=self.series.fingerprints(),
            symbols=symbols,
            row_series=columns.series.astype(np.int64),
            time_ns=columns.time_ns,
            id_hi=columns.id_hi,
            id_lo=columns.id_lo,
            duration_ns=duration_ns,
            period=period,
            total=columns.total,
            sample_offsets=np.cumsum(counts),
            sample_node=np.concatenate([nothing, *(group.node for group in groups)]),
            sample_value=np.concatenate([nothing.astype(np.int64), *(group.value for group in groups)]),
            sample_span=np.concatenate(
                [nothing.astype(np.uint64), *(np.resize(group.span, len(group.node) * has_spans) for group in groups)]
            ),
            sample_trace=np.concatenate(
                [
                    no_traces(),
                    *(np.resize(group.trace, (len(group.node) * self.meta.has_traces, 2)) for group in groups),
                ]
            ),
            label_sets=self.label_sets,
            groups=self.sample_groups(np.arange(len(columns.series))) if self.has_label_sets else None,
        )

    def symbols(self) -> Symbols:
        """Return the block's symbols. Node numbers equal the block's stack ids."""
        return self._symbols_for(1, self.node_count - 1, SymbolFiles.every).symbols

    @property
    def node_count(self) -> int:
        """Number of stacks in the block, plus one for the root."""
        return self.meta.file(schema.STACKS).rows + 1

    def symbols_for(self, nodes: I64) -> tuple[Symbols, U32]:
        """See :meth:`ingest.storage.parts.sample_sums.SampleSource.symbols_for`."""
        first, last = int(nodes.min(initial=self.node_count, where=nodes > 0)), int(nodes.max(initial=0))
        if last < first:
            return empty_symbols(), np.zeros(len(nodes), np.uint32)
        return self._symbols_for(first, last, lambda files: files.of(first, last)).subtree(nodes)

    def _symbols_for(
        self, first_stack: int, last_stack: int, read: Callable[[SymbolFiles], PartialSymbols]
    ) -> PartialSymbols:
        with self._lock:
            for known in self._symbols:
                if known.holds(first_stack, last_stack):
                    return known
            files = SymbolFiles(self.part_id, {path: self._files.open(path) for path in _SYMBOL_FILES})
            with self._files.reading(schema.STACKS):
                found = read(files)
                if not found.holds(first_stack, last_stack):
                    raise ValueError("a row group has fewer rows than the footer says")
            self._symbols = (*self._symbols, found)
            return found

    def symbol_bytes(self) -> int:
        """Estimate the memory size of :meth:`symbols` from the Parquet footers."""
        return decoded_bytes_of_files({path: self._files.open(path).metadata for path in _SYMBOL_FILES})

    def _by_row_group(self, row_index: I64) -> Iterator[tuple[int, I64, I64]]:
        """Yield each row group with some of these rows: its number, their positions, and their rows in the group."""
        starts = self._row_bounds().starts
        order = np.argsort(row_index, kind="stable")
        bounds = np.searchsorted(row_index[order], starts)
        for group in np.flatnonzero(np.diff(bounds)).tolist():
            check_wanted()
            at = order[bounds[group] : bounds[group + 1]]
            yield group, at, row_index[at] - starts[group]

    def _row_bounds(self) -> GroupBounds:
        with self._lock:
            if self._groups is None:
                file = self._files.open(schema.PROFILES)
                with self._files.reading(schema.PROFILES):
                    self._groups = group_bounds(file.metadata, self.meta.stats.rows)
            return self._groups

    def _row_columns(self, groups: Sequence[int]) -> RowColumns:
        """Return the row metadata of these row groups, which must be in ascending order."""
        with self._lock:
            missing = [group for group in groups if group not in self._rows]
            file = self._files.open(schema.PROFILES) if missing else None
            with self._files.reading(schema.PROFILES):
                for group in missing:
                    check_wanted()
                    self._rows[group] = read_rows(file, group, self.meta.stats.series, self.profiles_column)
                    self._rows_bytes += self._rows[group].memory_bytes
                return joined([self._rows[group] for group in groups])

    def _samples(
        self, open_file: Callable[[str], Any], group: int, with_spans: bool, with_traces: bool
    ) -> RowGroupSamples:
        return read_samples(self.meta, open_file, group, self._row_columns([group]).total, with_spans, with_traces)


def parse_meta(directory: Path, name: str = META_FILE) -> BlockMeta:
    """Read and validate a block's ``meta.json``. Raises BlockDamagedError."""
    try:
        with (directory / name).open("rb") as file:
            return BlockMeta.from_json(file.read(_MAX_META_BYTES), directory.name)
    except OSError as error:
        raise BlockDamagedError(directory.name, name, error.strerror or str(error)) from error


def read_meta(directory: Path, name: str = META_FILE) -> BlockMeta:
    """Like :func:`parse_meta`, but also check the sizes of the data files."""
    block, meta = directory.name, parse_meta(directory, name)
    for entry in meta.files:
        try:
            size = (directory / entry.path).stat().st_size
        except OSError as error:
            raise BlockDamagedError(block, entry.path, error.strerror or str(error)) from error
        if size != entry.size_bytes:
            raise BlockDamagedError(block, entry.path, f"has {size} bytes, but meta.json says {entry.size_bytes}")
    return meta
