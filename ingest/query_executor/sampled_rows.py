"""A source's part in :mod:`ingest.profiles.cpu_estimate`: it keeps the Python profiler's rows apart from the others.

Only the querier has the sums of all sources, so only it can scale these rows.
"""

from dataclasses import replace
from enum import StrEnum
from typing import Final

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.cpu_estimate import NodeKinds
from ingest.profiles.labels.labels import LABEL_PROFILE_TYPE, LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.pprof.language import LABEL_SPY
from ingest.profiles.processes import LABEL_PROCESS
from ingest.profiles.stacks.columns import I64
from ingest.profiles.stacks.stack_selection import selected_nodes
from ingest.query_executor.messages import ReadRequest
from ingest.query_executor.timeline import steps_of
from ingest.storage.parts.grouping import distinct, sum_by
from ingest.storage.parts.part import Rows, RowSource
from ingest.storage.parts.sample_kernels import row_totals
from ingest.storage.parts.series_table import Series, group_rows_by, group_series
from ingest.storage.parts.totals import Totals
from phlareweb.common.profiles.call_types import CPU_SURPLUS

_OF_SURPLUS: Final = Matcher(LABEL_PROFILE_TYPE, "=", CPU_SURPLUS.id)
_SENDER_LABELS: Final = (LABEL_SERVICE_NAME, "release", LABEL_SPY)


class Term(StrEnum):
    """The sums from which a timeline of some stacks is estimated. The first three are those of ``SampledTime``."""

    STORED = "stored"
    SURPLUS = "surplus"
    BETWEEN = "between"
    SELECTED_WEIGHT = "selected_weight"
    #: What the plain timeline has for the selected stacks, and what their scaled weight replaces.
    SELECTED_VALUE = "selected_value"


class SampledRows:
    """Classifies a batch of rows of CPU time and its surplus."""

    def __init__(self, part: RowSource, rows: Rows) -> None:
        self._part, self._rows = part, rows
        series, of_row = distinct(rows.series)
        is_surplus = part.series.column(LABEL_PROFILE_TYPE, series).matches(_OF_SURPLUS)
        is_sampled = is_surplus | (part.series.column(LABEL_PROCESS, series).codes >= 0)
        if is_surplus.any() and not is_sampled.all():
            is_sampled |= _has_surplus_without_process(part.series, series, is_surplus)
        self._is_surplus, self._is_sampled = is_surplus[of_row], is_sampled[of_row]

    def of_other_profilers(self) -> Rows:
        return self._without(self._is_sampled)

    def without_surplus(self) -> Rows:
        return self._without(self._is_surplus)

    def profiler_rows(self) -> Rows | None:
        """Return the Python profiler's rows, if there are any. A surplus does not count as a profile."""
        if not self._is_sampled.any():
            return None
        rows = replace(self._rows, profiles=self._rows.profiles * ~self._is_surplus)
        return rows if self._is_sampled.all() else rows.take(np.flatnonzero(self._is_sampled))

    def terms(self, request: ReadRequest) -> Totals | None:
        """Sum :meth:`profiler_rows` by the groups and steps of a timeline. Each :class:`Term` is one leaf."""
        if (rows := self.profiler_rows()) is None:
            return None
        symbols = self._part.symbols()
        kinds, selected = NodeKinds.of(symbols), selected_nodes(symbols, request.choice)
        masks = kinds.sampled, kinds.between, kinds.sampled & selected, kinds.between & selected
        sums, all_samples = np.zeros((len(masks), len(rows)), np.int64), np.zeros(0, np.bool_)
        for run in self._part.runs(rows.row_index, False, False):
            for nodes, totals in zip(masks, sums, strict=True):
                row_totals(run.node, run.value, all_samples, nodes, run.offset, run.count, run.at, totals)
        weight, between, selected_weight, selected_between = sums
        is_surplus = self._is_surplus[self._is_sampled]
        terms = {
            Term.STORED: weight * ~is_surplus,
            Term.SURPLUS: weight * is_surplus,
            Term.BETWEEN: between,
            Term.SELECTED_WEIGHT: selected_weight,
            Term.SELECTED_VALUE: selected_weight * ~is_surplus + selected_between,
        }
        groups, group = group_rows_by(self._part.series, rows.series, request.labels)
        step = steps_of(rows.time_ns, request.origin_ns, request.step_ns)
        keys = np.tile(group, len(terms)), np.tile(step, len(terms)), np.repeat(np.arange(len(terms)), len(rows))
        return Totals(groups, list(terms), *sum_by(keys, np.concatenate(list(terms.values()))))

    def _without(self, mask: NDArray[np.bool_]) -> Rows:
        return self._rows.take(np.flatnonzero(~mask)) if mask.any() else self._rows


def _has_surplus_without_process(table: Series, series: I64, is_surplus: NDArray[np.bool_]) -> NDArray[np.bool_]:
    """Recognize the profiler's series after sums or a relabelling rule have dropped the label ``process``."""
    sender = group_series(table, series, (*_SENDER_LABELS, LABEL_PROCESS))[1]
    return np.isin(sender, sender[is_surplus])
