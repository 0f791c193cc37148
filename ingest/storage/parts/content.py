"""The whole content of a head or block in columnar form, as compaction produces it and the block writer consumes it."""

from dataclasses import dataclass
from typing import Protocol

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.stacks.columns import I64, U32, U64, Labels, Symbols
from ingest.storage.parts.sample_groups import SampleGroups
from ingest.storage.parts.series_table import Series


@dataclass(frozen=True, slots=True)
class PickedSamples:
    """The samples of selected rows.

    The samples of the i-th selected row are at ``offsets[rows[i]]`` to ``offsets[rows[i] + 1]``.
    """

    rows: I64  #: int64[r]
    offsets: I64  #: int64, long enough to include the end of every row in ``rows``
    node: U32  #: uint32[n], in any order within a row
    value: I64  #: int64[n], never 0
    span: U64  #: uint64[n], 0 = no span; empty if no sample of the part has a span
    trace: U64  #: uint64[n, 2], zeros = no trace; shape (0, 2) if no sample of the part has a trace
    groups: SampleGroups | None = None  #: of the selected rows; None if the part has no label sets


class Content(Protocol):
    """The whole content of a head or block: the row columns of :class:`PartContent`, and access to the samples.

    Samples are fetched for a few rows at a time, so that the block writer never needs a copy of all samples.
    """

    @property
    def series(self) -> tuple[Labels, ...]:
        """Labels by series index."""

    @property
    def label_sets(self) -> Series | None:
        """See :attr:`ingest.storage.parts.part.Part.label_sets`."""

    @property
    def fingerprints(self) -> U64:
        """The fingerprint of each series, as a uint64 array."""

    @property
    def symbols(self) -> Symbols:
        """The symbols that the samples' node numbers refer to."""

    @property
    def row_series(self) -> I64:
        """The index in ``series`` of each row's series, as an int64 array."""

    @property
    def time_ns(self) -> I64:
        """The timestamp of each row in Unix nanoseconds, as an int64 array."""

    @property
    def id_hi(self) -> U64:
        """The high 64 bits of each row's profile id, as a uint64 array."""

    @property
    def id_lo(self) -> U64:
        """The low 64 bits of each row's profile id, as a uint64 array."""

    @property
    def duration_ns(self) -> I64:
        """The duration of each row's profile in nanoseconds, as an int64 array."""

    @property
    def period(self) -> I64:
        """The sampling period of each row's profile, as an int64 array."""

    @property
    def total(self) -> I64:
        """The sum of each row's sample values, as an int64 array."""

    @property
    def sample_counts(self) -> I64:
        """The number of samples in each row, as an int64 array."""

    def has_spans(self) -> bool:
        """Return whether any sample has a span."""

    def has_traces(self) -> bool:
        """Return whether any sample has a trace."""

    def used_nodes(self) -> NDArray[np.bool_]:
        """Return bool[nodes], which is true for each node that at least one sample refers to."""

    def samples_at(self, rows: I64) -> PickedSamples:
        """Return the samples of these rows."""


@dataclass(frozen=True, slots=True)
class PartContent:
    """All rows of a part with their samples, in memory. R is the number of rows, n the number of samples."""

    series: tuple[Labels, ...]  #: labels by series index
    fingerprints: U64  #: uint64[series]
    symbols: Symbols
    row_series: I64  #: int64[R], index into ``series``
    time_ns: I64  #: int64[R]
    id_hi: U64  #: uint64[R]
    id_lo: U64  #: uint64[R]
    duration_ns: I64  #: int64[R]
    period: I64  #: int64[R]
    total: I64  #: int64[R], sum of the row's values
    sample_offsets: I64  #: int64[R+1], offsets into the sample columns; first is 0
    sample_node: U32  #: uint32[n], node of ``symbols``; in any order within a row
    sample_value: I64  #: int64[n], never 0
    sample_span: U64  #: uint64[n], 0 = no span; empty if no sample has a span
    sample_trace: U64  #: uint64[n, 2], zeros = no trace; shape (0, 2) if no sample has a trace
    label_sets: Series | None = None
    groups: SampleGroups | None = None

    @property
    def sample_counts(self) -> I64:
        """The number of samples in each row, as an int64 array."""
        return np.diff(self.sample_offsets)

    def has_spans(self) -> bool:
        """Return whether any sample has a span."""
        return bool(self.sample_span.any())

    def has_traces(self) -> bool:
        """Return whether any sample has a trace."""
        return bool(self.sample_trace.any())

    def used_nodes(self) -> NDArray[np.bool_]:
        """Return bool[nodes], which is true for each node that at least one sample refers to."""
        used = np.zeros(self.symbols.node_count, np.bool_)
        used[self.sample_node] = True
        return used

    def samples_at(self, rows: I64) -> PickedSamples:
        """Return the samples of these rows, without copying."""
        groups = self.groups and self.groups.take(rows)
        return PickedSamples(
            rows, self.sample_offsets, self.sample_node, self.sample_value, self.sample_span, self.sample_trace, groups
        )
