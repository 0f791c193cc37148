"""Time-weighting of a part's rows, for gauge profiles. See :mod:`ingest.profiles.gauges`."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.coverage import ranges
from ingest.profiles.gauges import process_of
from ingest.profiles.labels.labels import LABEL_SAMPLE_LABELS, LABEL_SESSION_ID
from ingest.profiles.stacks.columns import I64, U32, U64, Symbols
from ingest.storage.parts.grouping import Integers, distinct
from ingest.storage.parts.node_sums import NodeSums
from ingest.storage.parts.part import RowSource
from ingest.storage.parts.sample_sums import SampleRun

#: Resolution of a weight, relative to the largest weight. At this resolution, a sample value of 1 retains six
#: significant digits.
_RESOLUTION: Final = 2.0**-20
#: Upper bound for the sum of weighted values. It leaves headroom for adding the sums of other parts.
_MAX_SUM: Final = 2.0**56


def processes(part: RowSource, row_series: Integers) -> U64:
    """Return the id of the process that each of these series comes from.

    For a series without sample labels, the process id is the series' fingerprint.
    """
    series, of_row = distinct(row_series)
    found = part.series.fingerprints()[series]
    for at in np.flatnonzero(part.series.column(LABEL_SAMPLE_LABELS, series).codes >= 0).tolist():
        found[at] = process_of(part.series.labels(int(series[at])))
    return found[of_row]


def have_sessions(part: RowSource, row_series: Integers) -> NDArray[np.bool_]:
    """Return whether each of these series has a session id."""
    series, of_row = distinct(row_series)
    return (part.series.column(LABEL_SESSION_ID, series).codes >= 0)[of_row]


def unit_of(weights: NDArray[np.float64], total: I64) -> float:
    """Return the fixed-point unit for a weighted sum of rows with the given weights and totals.

    Weighted values are summed as integer multiples of this unit. The unit is large enough that the sum cannot overflow.
    """
    return max(float(weights.max()) * _RESOLUTION, float((weights * total).sum()) / _MAX_SUM)


def scaled_values(value: I64, factor: NDArray[np.float64] | float) -> I64:
    """Return ``value * factor``, rounded to integers. If the factor is 1, the value stays exact even if a float cannot
    represent it.
    """
    return np.where(factor == 1, value, np.rint(value * factor).astype(np.int64))


@dataclass(frozen=True, slots=True)
class WeightedRows:
    """A :class:`~ingest.storage.parts.sample_sums.SampleSource` that multiplies the values of each row by a factor."""

    part: RowSource
    factor: NDArray[np.float64]  #: one per entry of the ``row_index`` that :meth:`runs` is called with

    @property
    def node_count(self) -> int:
        """Upper bound of the node numbers of samples."""
        return self.part.node_count

    def symbols(self) -> Symbols:
        """Return the symbols of the part."""
        return self.part.symbols()

    def symbols_for(self, nodes: I64) -> tuple[Symbols, U32]:
        return self.part.symbols_for(nodes)

    def known_sums(self, row_index: I64, sums: NodeSums) -> I64:
        """Return ``row_index`` unchanged, because precomputed sums are not weighted."""
        return row_index

    def runs(self, row_index: I64, with_spans: bool, with_traces: bool) -> Iterator[SampleRun]:
        """Return the weighted samples of these rows."""
        for run in self.part.runs(row_index, with_spans, with_traces):
            row, sample = ranges(run.offset, run.count)
            yield SampleRun(
                run.at,
                np.cumsum(run.count) - run.count,
                run.count,
                run.node[sample],
                scaled_values(run.value[sample], self.factor[run.at][row]),
                run.span[sample] if len(run.span) else run.span,
                run.trace[sample] if len(run.trace) else run.trace,
            )
