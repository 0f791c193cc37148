"""Time weights for the gauge profiles in a block's roll-up. See :mod:`ingest.profiles.gauges`.

A profile's *hold* is the interval for which its values are valid. Each hour of a roll-up must be usable on its own, so
holds are cut at hour boundaries. If a hold extends into the next hour, that remainder is assigned to the same process's
first profile in the next hour.

A *cell* is one hour of one group of series. Samples are multiplied by their holds and summed, and each sum is then
divided by the mean hold of its cell. The stored values are therefore on the scale of a plain sum of the cell's
profiles, as expected by readers that ignore the weights.
"""

from collections.abc import Sequence
from typing import Any

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from ingest.profiles.coverage import Coverage, running_maximum, union_by_key
from ingest.profiles.gauges import distinct_timestamps, validity_ends, with_unmarked_samples
from ingest.profiles.labels.profile_type import is_gauge_id
from ingest.profiles.stacks.columns import I64, U64
from ingest.storage.block.reader import Block
from ingest.storage.parts.weighting import have_sessions, processes, scaled_values, unit_of
from ingest.storage.rollups import schema
from ingest.storage.rollups.groups import ProfileBatch, RollupGroup, sections_of
from phlareweb.common.time_units import NS_PER_HOUR


class GaugeCells:
    """The time weight and coverage of the gauge profiles in each *cell*, which is one hour of one group of series.

    Cells of other profile types have no entries.
    """

    def __init__(self, block: Block, groups: Sequence[RollupGroup], series_group: I64) -> None:
        """Compute the weights. ``series_group`` has the group number of each series."""
        self._hours = hours = block.max_time_ns // NS_PER_HOUR - block.min_time_ns // NS_PER_HOUR + 1
        self._unit_ns = np.zeros(len(groups))  # unit of the weighted samples, per group
        self._totals, self._integrals = np.zeros((2, len(groups) * hours))
        factors: list[tuple[I64, NDArray[np.float64]]] = [(np.zeros(0, np.int64), np.zeros(0))]  # row index, factor
        covered = [(np.zeros(0, np.int64),) * 3]  # cell, start, end
        sections = sections_of(groups)
        for section in np.unique(sections).tolist():
            own = np.flatnonzero(sections == section)
            if not is_gauge_id(groups[own[0]].profile_type):
                continue
            rows = block.rows(np.flatnonzero(np.isin(series_group, own)), block.min_time_ns, block.max_time_ns + 1)
            series = rows.series.astype(np.int64)
            start_ns, end_ns = _validity_by_hour(
                with_unmarked_samples(processes(block, series), rows.time_ns, series, block.series.labels),
                rows.time_ns,
                block.durations(rows.row_index),
                have_sessions(block, series),
                block.min_time_ns // NS_PER_HOUR * NS_PER_HOUR,
            )
            weights = (end_ns - start_ns).astype(np.float64)
            self._unit_ns[own] = unit_ns = unit_of(weights, rows.total)
            factors.append((rows.row_index, weights / unit_ns))
            hour = rows.time_ns // NS_PER_HOUR - block.min_time_ns // NS_PER_HOUR
            cell = series_group[series] * hours + hour
            np.add.at(self._totals, cell, rows.total)
            np.add.at(self._integrals, cell, rows.total * weights)
            covered.append(union_by_key(cell, start_ns, end_ns))
        row_index, factor = map(np.concatenate, zip(*factors, strict=True))
        order = np.argsort(row_index)
        self._row_index, self._factor = row_index[order], factor[order]
        self._covered = union_by_key(*map(np.concatenate, zip(*covered, strict=True)))

    def weighted(self, batch: ProfileBatch) -> ProfileBatch:
        """Return the batch with each gauge value multiplied by its hold, the time for which the value is valid."""
        first_row, end_row = batch.row_index[0], batch.row_index[-1] + 1
        own = slice(*np.searchsorted(self._row_index, (first_row, end_row)))
        if own.start == own.stop:
            return batch
        factor = np.ones(end_row - first_row)
        factor[self._row_index[own] - first_row] = self._factor[own]
        factor = np.repeat(factor[batch.row_index - first_row], np.diff(batch.offsets))
        return batch._replace(value=scaled_values(batch.value, factor))

    def factor(self, first: int, end: int) -> float:
        """Return the factor that converts time-weighted sums to the stored values.

        The factor applies to the cells from ``first`` up to but excluding ``end``. These cells are consecutive hours of
        one group of series.
        """
        mean_ns = self._mean_hold_ns(first, end)
        return float(self._unit_ns[first // self._hours] / mean_ns) if mean_ns else 1.0

    def columns(self, cell_ranges: Sequence[tuple[int, int]]) -> tuple[Any, Any]:
        """Return the columns ``stands_ns`` and ``present``, with one entry for each range in ``cell_ranges``.

        ``stands_ns`` is the mean time for which a profile is valid, and ``present`` is the time that the profiles
        cover. Each range consists of consecutive hours of one group of series.
        """
        holds = [self._mean_hold_ns(*cells) for cells in cell_ranges]
        covered = [self._coverage(*cells) if hold else None for cells, hold in zip(cell_ranges, holds, strict=True)]
        return pa.array(holds, schema.GAUGES[0].type), pa.array(covered, schema.GAUGES[1].type)

    def _mean_hold_ns(self, first: int, end: int) -> int | None:
        total = self._totals[first:end].sum()
        return max(1, round(self._integrals[first:end].sum() / total)) if total else None

    def _coverage(self, first: int, end: int) -> list[int]:
        cell, start_ns, end_ns = self._covered
        own = slice(*np.searchsorted(cell, (first, end)))
        return Coverage.of(start_ns[own], end_ns[own]).to_pairs()


def _validity_by_hour(
    process: U64, time_ns: I64, duration_ns: I64, has_session: NDArray[np.bool_], first_hour_ns: int
) -> tuple[I64, I64]:
    """Return the start and end of the interval in which each row is valid (its *hold*), clipped to the row's hour.

    The previous block is not available here. If a process's first profile comes at most one hold after
    ``first_hour_ns``, the process is therefore assumed to have been running since before the block began.
    """
    end_ns = validity_ends(process, time_ns, duration_ns, has_session)
    distinct_process, distinct_ns, index = distinct_timestamps(process, time_ns)
    own_end_ns = distinct_ns.copy()
    np.maximum.at(own_end_ns, index, end_ns)
    hour_ns = distinct_ns // NS_PER_HOUR * NS_PER_HOUR
    is_first = np.append(True, distinct_process[1:] != distinct_process[:-1])
    previous_end_ns = np.roll(running_maximum(distinct_process, own_end_ns), 1)
    continues = np.where(
        is_first,
        (hour_ns == first_hour_ns) & (distinct_ns - hour_ns < own_end_ns - distinct_ns),
        (np.roll(distinct_ns, 1) < hour_ns) & (previous_end_ns >= distinct_ns),
    )
    hour_ns = hour_ns[index]
    return np.where(continues[index], hour_ns, time_ns), hour_ns + np.minimum(end_ns - hour_ns, NS_PER_HOUR)
