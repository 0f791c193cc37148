"""Reads the series in which rises are looked for: each handler's recent minutes, and the hours before them."""

from collections import defaultdict
from dataclasses import dataclass, field, replace
from typing import Final

import numpy as np
import structlog

from ingest.insights.calls.arrays import F64
from ingest.insights.calls.kinds import CallKind, CallKinds
from ingest.insights.calls.step_table import StepTable
from ingest.insights.calls.steps import of_types
from ingest.insights.findings.series import NO_STEPS, StepTotals
from ingest.insights.findings.thresholds import BASELINE_STEPS, HISTORY_DAYS, MIN_RISES, RELAPSE_MS
from ingest.insights.process_state.reader import ProcessStateReader
from ingest.insights.process_state.runs import read_runs
from ingest.profiles.calls import HANDLER_LABELS, LABEL_TASK, Handler, handler_of
from ingest.profiles.labels.labels import LABEL_PROFILE_TYPE
from ingest.querier.observations import PROCESS_LABELS
from ingest.querier.service import Querier
from ingest.querier.types import QueryRejectedError, Selection, UnavailableError, whole
from phlareweb.common.calls.measures import MEASURE_TABLE, Measure
from phlareweb.common.profiles.call_types import BUCKET_CALLS, CALLS, FAILURES
from phlareweb.common.profiles.durations import bucket_bound_ns
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.time_units import MS_PER_DAY, MS_PER_HOUR

log = structlog.get_logger(__name__)

SeriesKey = tuple[Handler, Measure]
#: The hours with calls that are cached per series. They cover the two days against which daily peaks are checked.
CACHED_HOURS: Final = 2 * BASELINE_STEPS


def measure_types(measure: Measure) -> tuple[ProfileType, ProfileType]:
    """Return the profile types with the calls for which a measure is known, and with its totals."""
    return MEASURE_TABLE[measure].base_type or CALLS, MEASURE_TABLE[measure].profile_type


#: The two types of each measure, in the order of ``MIN_RISES``.
SERIES_TYPES: Final = tuple(profile_type for measure in MIN_RISES for profile_type in measure_types(measure))
#: Several measures share a type, so its id may have several positions in ``SERIES_TYPES``.
_ROWS_OF_TYPE: Final = {
    kind.id: [row for row, other in enumerate(SERIES_TYPES) if other == kind] for kind in SERIES_TYPES
}
_FAILURE_TYPE_IDS: Final = frozenset(kind.id for kind in measure_types(Measure.FAILURES))


def read_series(querier: Querier, kinds: CallKinds, sel: Selection, step_ms: int) -> dict[SeriesKey, StepTotals]:
    """Return the series of a service, over all its releases and hosts. Streams and health checks have only failures."""
    totals = whole(querier.totals(of_types(sel, SERIES_TYPES), step_ms, (LABEL_PROFILE_TYPE, *HANDLER_LABELS)))
    return series_of(StepTable.of(totals, (sel.end_ms - sel.start_ms) // step_ms + 1), kinds, sel.start_ms, step_ms)


def series_of(totals: StepTable, kinds: CallKinds, start_ms: int, step_ms: int) -> dict[SeriesKey, StepTotals]:
    """Return the series in one service's totals of ``SERIES_TYPES``, grouped by type and ``HANDLER_LABELS``."""
    tables: dict[Handler, F64] = defaultdict(lambda: np.zeros((len(SERIES_TYPES), totals.values.shape[1])))
    scripts = set()
    for labels, _, line in totals.rows():
        handler, kind, type_id = handler_of(labels), kinds.of(labels), labels[LABEL_PROFILE_TYPE]
        if handler and (type_id in _FAILURE_TYPE_IDS or kind.has_latency):
            for row in _ROWS_OF_TYPE[type_id]:
                tables[handler][row] += line
            if kind is CallKind.RUN:
                scripts.add(handler)
    for handler in scripts:  # a failed run may have ended early
        has_failed = tables[handler][SERIES_TYPES.index(FAILURES)] > 0
        tables[handler][SERIES_TYPES.index(CALLS), has_failed] = 0
    return {
        (handler, measure): StepTotals.regular(start_ms, step_ms, calls, totals)
        for handler, table in tables.items()
        for measure, calls, totals in zip(MIN_RISES, table[::2], table[1::2], strict=True)
        if calls.any() and (measure is not Measure.DURATION or totals.any())
    }


def read_run_series(querier: Querier, sel: Selection) -> dict[SeriesKey, StepTotals]:
    """Return the durations of each script's successful runs, one step per run."""
    columns = defaultdict(list)
    for run in reversed(read_runs(ProcessStateReader(querier), sel)):
        if not run.failure:
            columns[Handler(LABEL_TASK, run.script)].append((run.start_ms, run.end_ms + 1, 1, run.duration_ns))
    return {(handler, Measure.DURATION): StepTotals(np.array(runs, np.float64).T) for handler, runs in columns.items()}


def count_slow_calls(querier: Querier, sel: Selection, release_label: str, limit_ns: float) -> float | None:
    """Return the number of calls that took at least ``limit_ns``, or None if the profiler sends no histograms.

    One slow call of each new process does not count, because a first call imports modules and opens connections.
    """
    longer = replace(sel, profile_type=BUCKET_CALLS, start_ms=sel.start_ms - RELAPSE_MS)
    if not querier.reads_all_of(longer):
        return None
    process_labels = sorted({*PROCESS_LABELS, release_label} - {""})
    buckets = whole(querier.totals(longer, RELAPSE_MS, process_labels, by_leaf=True))
    if not buckets.step.any():
        return None
    bounds_ns = np.array([bucket_bound_ns(leaf) or 0 for leaf in buckets.leaves])
    is_slow = (buckets.step > 0) & (bounds_ns[buckets.leaf] >= limit_ns)
    new_processes = np.setdiff1d(buckets.group[is_slow], buckets.group[buckets.step == 0])
    return float(buckets.total[is_slow].sum() - len(new_processes))


@dataclass(slots=True)
class HourlySeriesCache:
    """Caches each service's earlier hours. All are read once per day, and otherwise the new ones.

    A series takes at most 3 kB. There is no eviction by size, because every check needs every entry in turn.
    """

    _entries: dict[object, tuple[int, dict[SeriesKey, StepTotals]]] = field(default_factory=dict)

    def before(self, querier: Querier, kinds: CallKinds, recent: Selection) -> dict[SeriesKey, StepTotals]:
        """Return the hours before ``recent``, which starts on the hour.

        If they cannot be read, the previous result stays for another hour: a slow bucket must not delay every check.
        """
        key, end_ms = (recent.tenants, recent.matchers), recent.start_ms
        cached_ms, series = self._entries.get(key, (0, {}))
        if cached_ms == end_ms:
            return series
        series = series if cached_ms < end_ms else {}
        # The daily read drops what has expired or was deleted.
        read_ms = max((steps.period[1] for steps in series.values()), default=0)
        earlier = series if read_ms // MS_PER_DAY == end_ms // MS_PER_DAY else {}
        starts_ms = [read_ms] if earlier else range(end_ms - HISTORY_DAYS * MS_PER_DAY, end_ms, MS_PER_DAY)
        ranges = (replace(recent, start_ms=start_ms, end_ms=end_ms - 1) for start_ms in starts_ms)
        if sel := next(filter(querier.reads_all_of, ranges), None):
            try:
                hours = read_series(querier, kinds, sel, MS_PER_HOUR)
                hours = earlier | {name: earlier.get(name, NO_STEPS) + steps for name, steps in hours.items()}
                series = {name: StepTotals(steps[-CACHED_HOURS:].table.copy()) for name, steps in hours.items()}
            except (QueryRejectedError, UnavailableError) as error:
                log.warning("attention_not_judged", tenant=recent.tenants[0], problem=str(error))
        # Other threads may be reading the dictionary. If they replace it meanwhile, an entry is merely read again.
        current = {name: entry for name, entry in self._entries.items() if entry[0] >= end_ms - MS_PER_HOUR}
        self._entries = current | {key: (end_ms, series)}
        return series
