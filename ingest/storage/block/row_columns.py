"""A block's row metadata (every column except the samples), loaded per row group as queries need it.

The footer of ``profiles.parquet`` has the series and time bounds of each row group. In a compacted block, a service's
rows occupy only a few row groups, and a query for that service reads only those row groups.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Final

import numpy as np

from ingest.profiles.stacks.columns import I64, U32, U64
from ingest.storage.block.row_groups import id_halves
from ingest.storage.block.schema import STACK_IDS
from ingest.storage.block.symbol_tables import column

#: Default bounds for a column that has no statistics in the footer.
_ANY_INDEX: Final = (0, 2**32 - 1)
_ANY_TIME: Final = (-(2**63), 2**63 - 1)
_COLUMNS: Final = ["series_index", "time_ns", "profile_id", "total_value"]


@dataclass(frozen=True, slots=True)
class RowColumns:
    """Row metadata as columns of equal length, sorted by series."""

    series: U32
    time_ns: I64
    id_hi: U64
    id_lo: U64
    total: I64
    profiles: U32

    @property
    def memory_bytes(self) -> int:
        return len(self.series) * 40


@dataclass(frozen=True, slots=True)
class GroupBounds:
    """The row, series and time ranges of each row group. Series and time bounds are inclusive."""

    starts: I64  #: int64[groups+1], first row of each group, then the number of rows
    first_series: I64
    last_series: I64
    first_ns: I64
    last_ns: I64
    stacks: I64  #: int64[groups, 2], the lowest and the highest stack id

    def stacks_of(self, first_row: int, last_row: int) -> range:
        """Return a range that includes the stack ids of these rows and of those between them."""
        first, end = np.searchsorted(self.starts, (first_row, last_row), side="right")
        return range(self.stacks[first - 1 : end].min(), self.stacks[first - 1 : end].max() + 1)

    def matching(self, series: I64, start_ns: int, end_ns: int) -> list[int]:
        """Return the row groups that may contain rows of these series with ``start_ns <= time < end_ns``.

        The series indexes must be in ascending order.
        """
        between = np.searchsorted(series, self.last_series, side="right") - np.searchsorted(series, self.first_series)
        found: list[int] = np.flatnonzero(
            (between > 0) & (self.first_ns < end_ns) & (self.last_ns >= start_ns)
        ).tolist()
        return found


def group_bounds(metadata: Any, rows: int) -> GroupBounds:
    """Read the bounds of all row groups from the Parquet footer.

    Raises ValueError if the file's row count differs from the expected count, ``rows``.
    """
    paths = [metadata.schema.column(number).path for number in range(metadata.num_columns)]
    series_at, time_at = paths.index("series_index"), paths.index("time_ns")
    groups = [metadata.row_group(number) for number in range(metadata.num_row_groups)]
    series = np.array([_range_of(group.column(series_at), _ANY_INDEX) for group in groups], np.int64).reshape(-1, 2)
    times = np.array([_range_of(group.column(time_at), _ANY_TIME) for group in groups], np.int64).reshape(-1, 2)
    starts = np.cumsum([0, *(group.num_rows for group in groups)]).astype(np.int64)
    if int(starts[-1]) != rows:
        raise ValueError(f"has {int(starts[-1])} rows, but meta.json says {rows}")
    stacks = np.array([_range_of(group.column(paths.index(STACK_IDS)), _ANY_INDEX) for group in groups], np.int64)
    return GroupBounds(starts, series[:, 0], series[:, 1], times[:, 0], times[:, 1], stacks)


def _range_of(chunk: Any, otherwise: tuple[int, int]) -> tuple[int, int]:
    statistics = chunk.statistics
    return (statistics.min, statistics.max) if statistics is not None and statistics.has_min_max else otherwise


def read_rows(file: Any, group: int, series: int, profiles_column: str) -> RowColumns:
    """Read the row metadata of one row group.

    ``series`` is the number of series in the block. Raises ValueError if the rows are unsorted or a series index is out
    of range.
    """
    table = file.read_row_group(group, columns=_COLUMNS + [profiles_column] * bool(profiles_column), use_threads=False)
    ids = id_halves(table["profile_id"])
    rows = RowColumns(
        series=column(table, "series_index", np.uint32),
        time_ns=column(table, "time_ns", np.int64),
        id_hi=np.ascontiguousarray(ids[:, 0]),
        id_lo=np.ascontiguousarray(ids[:, 1]),
        total=column(table, "total_value", np.int64),
        profiles=column(table, profiles_column, np.uint32) if profiles_column else np.ones(len(ids), np.uint32),
    )
    if not len(ids) == len(rows.series) == file.metadata.row_group(group).num_rows:
        raise ValueError(f"row group {group}: columns of unequal length")
    if len(ids) and int(rows.series.max()) >= series:
        raise ValueError(f"series_index {int(rows.series.max())} is out of range: the block has {series} series")
    if np.any(rows.series[1:] < rows.series[:-1]):
        raise ValueError("rows are not ordered by series_index")
    return rows


def joined(groups: Sequence[RowColumns]) -> RowColumns:
    """Concatenate the rows of successive row groups. Raises ValueError if they are not sorted by series."""
    if len(groups) == 1:
        return groups[0]
    rows = RowColumns(
        series=np.concatenate([np.zeros(0, np.uint32), *(group.series for group in groups)]),
        time_ns=np.concatenate([np.zeros(0, np.int64), *(group.time_ns for group in groups)]),
        id_hi=np.concatenate([np.zeros(0, np.uint64), *(group.id_hi for group in groups)]),
        id_lo=np.concatenate([np.zeros(0, np.uint64), *(group.id_lo for group in groups)]),
        total=np.concatenate([np.zeros(0, np.int64), *(group.total for group in groups)]),
        profiles=np.concatenate([np.zeros(0, np.uint32), *(group.profiles for group in groups)]),
    )
    if np.any(rows.series[1:] < rows.series[:-1]):
        raise ValueError("rows are not ordered by series_index")
    return rows
