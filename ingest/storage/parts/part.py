"""The read path's interface to stored profiles. Heads and blocks both implement :class:`Part`.

A part consists of rows. A row is one sample type of one profile, and belongs to the series that has this type in its
labels. A row contains only non-zero samples. A query reads a part in three steps of increasing cost::

    select_series(matchers) -> rows(series, start, end) -> merge(row_index, by_name)

Between the steps, the planner can compare parts with :func:`series_digests` and drop duplicate rows.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Protocol

import numpy as np

from ingest.profiles.function_sums import FunctionSums
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.sample_filter import EVERY_SAMPLE, SampleFilter
from ingest.profiles.stacks.columns import I64, U32, U64, StackProfile
from ingest.storage.parts.sample_groups import SampleGroups
from ingest.storage.parts.sample_sums import SampleSource, SpanTotals
from ingest.storage.parts.series_table import Series


@dataclass(frozen=True, slots=True)
class Rows:
    """Rows of one part as columns of equal length, ordered by (series, time, id)."""

    row_index: I64  #: int64[R], the row's number within the part; stable for the part's lifetime
    series: U32  #: uint32[R], index into the part's series table
    time_ns: I64  #: int64[R]
    id_hi: U64  #: uint64[R], first eight bytes of the profile id, big-endian
    id_lo: U64  #: uint64[R], last eight bytes of the profile id, big-endian
    total: I64  #: int64[R], sum of the row's values
    profiles: I64  #: int64[R], the number of sample groups; queries count each as a profile

    @property
    def profile_count(self) -> int:
        return int(self.profiles.sum())

    def __len__(self) -> int:
        return len(self.row_index)

    def take(self, index: I64) -> Rows:
        """Return the rows at positions ``index``, which must be ascending to preserve the sort order."""
        return Rows(
            self.row_index[index],
            self.series[index],
            self.time_ns[index],
            self.id_hi[index],
            self.id_lo[index],
            self.total[index],
            self.profiles[index],
        )


@dataclass(frozen=True, slots=True)
class SeriesDigest:
    """A digest of each series that has rows. The columns have equal length and are sorted by series.

    If two parts have the same profiles in a series, they have the same count and digest for that series. The order in
    which the profiles arrived does not matter.
    """

    series: U32  #: uint32[D], index into the part's series table
    count: I64  #: int64[D], rows
    digest_hi: U64  #: uint64[D], sum of ``id_hi`` modulo 2**64
    digest_lo: U64  #: uint64[D], sum of ``id_lo`` modulo 2**64
    min_time_ns: I64  #: int64[D]
    max_time_ns: I64  #: int64[D], inclusive
    profiles: I64  #: int64[D], see :attr:`Rows.profiles`

    def take(self, index: I64) -> SeriesDigest:
        """Return the entries at the ascending positions ``index``."""
        return SeriesDigest(*(getattr(self, name)[index] for name in SeriesDigest.__slots__))


@dataclass(frozen=True, slots=True)
class SeriesMatch:
    """The stored series that a selector matches, as ascending indexes."""

    possible: I64  #: some of their samples may match
    undecided: I64  #: the subset of ``possible`` in which that depends on sample labels
    open_names: frozenset[str]  #: the labels on which it depends

    @property
    def certain(self) -> I64:
        """The series whose samples all match."""
        return np.setdiff1d(self.possible, self.undecided) if len(self.undecided) else self.possible


class RowSource(SampleSource, Protocol):
    """The labels and samples of selected rows: those of a part, or their sample groups."""

    @property
    def part_id(self) -> str:
        """The part's ULID. A block has the same ULID as the head that it was written from."""

    @property
    def series(self) -> Series:
        """Labels and fingerprint of each series."""

    def durations(self, row_index: I64) -> I64:
        """Return int64[R], the duration of each of these rows in nanoseconds; 0 if its profile had none."""

    def row_totals(self, row_index: I64, choice: SampleFilter) -> I64:
        """Return int64[R]: for each row, the sum of the samples that ``choice`` selects."""

    def span_totals(self, row_index: I64, choice: SampleFilter) -> Iterator[SpanTotals]:
        """Yield the total of each span in each row, in batches of rows. Only samples that ``choice`` selects count."""

    def merge(self, row_index: I64, by_name: bool, choice: SampleFilter = EVERY_SAMPLE) -> StackProfile:
        """Sum these rows' values per stack, counting only the samples that ``choice`` selects.

        With ``by_name``, stack frames are identified by function name, which makes the result smaller. Otherwise they
        are identified by location. A row that is listed twice counts twice: the caller must deduplicate profiles.
        """

    def merge_functions(self, row_index: I64, cells: Sequence[I64]) -> tuple[StackProfile, FunctionSums]:
        """Return the rows merged by function name, and each function's total in each cell.

        A cell is a group of rows, such as one time step or one instance. Each array in ``cells`` is int64[R] and
        assigns every row to a cell. Passing several arrays computes several groupings in one call.
        """


class Part(RowSource, Protocol):
    """A readable set of one tenant's profiles, written by one instance: a head or a block."""

    @property
    def tenant(self) -> str:
        """Tenant that owns every row."""

    @property
    def owner(self) -> str:
        """Id of the instance that wrote the part."""

    @property
    def min_time_ns(self) -> int:
        """Time of the earliest row; 0 in a part without rows."""

    @property
    def max_time_ns(self) -> int:
        """Time of the latest row, inclusive; -1 in a part without rows."""

    @property
    def sample_count(self) -> int:
        """Total number of samples in all rows."""

    @property
    def size_bytes(self) -> int:
        """Size in bytes: in memory for a head, on disk for a block."""

    def select_series(self, matchers: Sequence[Matcher]) -> I64:
        """Return the indexes of the series that satisfy all matchers, ascending."""

    def rows(self, series: I64, start_ns: int, end_ns: int) -> Rows:
        """Return the rows of these series with ``start_ns <= time < end_ns``."""

    def digests(self, series: I64) -> SeriesDigest:
        """Return one digest per series, computed over its rows. See :func:`series_digests`.

        The series indexes must be in ascending order.
        """

    @property
    def recent_matches(self) -> dict[tuple[Matcher, ...], SeriesMatch]:
        """The cache of :func:`~ingest.storage.parts.labelled_series.match_series`."""

    @property
    def is_compacted(self) -> bool:
        """Whether compaction wrote the part."""

    @property
    def has_label_sets(self) -> bool:
        """Whether rows may have sample labels. Unlike :attr:`label_sets`, this reads nothing."""

    @property
    def label_sets(self) -> Series | None:
        """The distinct sample labels of the part, if any. Set 0 is empty, and has the fingerprint 0."""

    def sample_groups(self, row_index: I64) -> SampleGroups:
        """Return the groups of at least one row. The part must have label sets."""

    def series_label_sets(self, series: I64) -> tuple[I64, I64]:
        """Return the sorted (series, label set) pairs that occur in these series. The part must have label sets."""


def empty_rows() -> Rows:
    u64 = np.zeros(0, np.uint64)
    i64 = np.zeros(0, np.int64)
    return Rows(i64, np.zeros(0, np.uint32), i64, u64, u64, i64, i64)


def ordered_rows(unordered: Rows) -> Rows:
    """Sort rows by (series, time, id)."""
    # The profiles of a series usually arrive in time order, and sorting by one key is several times faster.
    rows = unordered.take(np.argsort(unordered.series, kind="stable"))
    if ((rows.time_ns[1:] > rows.time_ns[:-1]) | (rows.series[1:] != rows.series[:-1])).all():
        return rows
    return unordered.take(np.lexsort((unordered.id_lo, unordered.id_hi, unordered.time_ns, unordered.series)))


def series_digests(rows: Rows) -> SeriesDigest:
    """Digest the rows of each series, so that two parts can be compared without sending their profile ids.

    ``rows`` must be sorted by series, as :meth:`Part.rows` returns them. The digest is a sum of ids, so it is
    independent of row order. Ids are cryptographic hashes, so equal sums and counts imply equal sets.
    """
    if len(rows) == 0:
        u64, i64 = np.zeros(0, np.uint64), np.zeros(0, np.int64)
        return SeriesDigest(np.zeros(0, np.uint32), i64, u64, u64, i64, i64, i64)
    first = np.flatnonzero(np.concatenate(([True], rows.series[1:] != rows.series[:-1])))
    return SeriesDigest(
        series=rows.series[first],
        count=np.diff(np.append(first, len(rows))).astype(np.int64),
        digest_hi=np.add.reduceat(rows.id_hi, first),
        digest_lo=np.add.reduceat(rows.id_lo, first),
        min_time_ns=np.minimum.reduceat(rows.time_ns, first),
        max_time_ns=np.maximum.reduceat(rows.time_ns, first),
        profiles=np.add.reduceat(rows.profiles, first),
    )
