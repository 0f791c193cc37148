"""Computes the PromQL metrics of running calls, stuck calls and deaths."""

from collections import defaultdict
from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace
from typing import Final

from ingest.insights.process_state.history import DurationHistory
from ingest.insights.process_state.reader import ProcessStateReader, only
from ingest.insights.process_state.snapshots import read_snapshots
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import METRIC_NAME_LABEL
from ingest.profiles.stacks.columns import Labels
from ingest.querier.call_metrics import PROCESS_DEATHS, RUNNING, SERIES_LABELS, STUCK, WINDOW_MS
from ingest.querier.types import Selection
from phlareweb.common.profiles.process_state import DEATHS
from phlareweb.common.time_units import MS_PER_HOUR

#: Roll-ups have no snapshots, so every upload in the range is read. Only this much of a longer range has values.
_MAX_SNAPSHOT_RANGE_MS: Final = 25 * MS_PER_HOUR

#: A metric, the other labels of its series, a timestamp, and an amount to add to the value.
_Point = tuple[str, Labels, int, int]


@dataclass(frozen=True, slots=True)
class ProcessStateMetrics:
    """Implements :class:`~ingest.querier.call_metrics.ProcessStateSeries`."""

    reader: ProcessStateReader
    history: DurationHistory

    def series(self, names: Collection[str], sel: Selection, step_ms: int) -> dict[Labels, dict[int, float]]:
        """Return the values by timestamp of the named metrics' series. There is no value in place of 0."""
        sel = self.reader.bounded(sel)
        times_ms = range((sel.start_ms // step_ms + 1) * step_ms, sel.end_ms + 1, step_ms)
        points: list[_Point] = []
        if times_ms and (RUNNING in names or STUCK in names):
            points += self._running(names, sel, times_ms[-_MAX_SNAPSHOT_RANGE_MS // step_ms :])
        if times_ms and PROCESS_DEATHS in names:
            points += self._deaths(sel, times_ms)
        series: dict[Labels, dict[int, float]] = defaultdict(lambda: defaultdict(float))
        for name, labels, time_ms, amount in points:
            series[tuple(sorted((*labels, (METRIC_NAME_LABEL, name))))][time_ms] += amount
        return series

    def _running(self, names: Collection[str], sel: Selection, times_ms: range) -> Iterator[_Point]:
        shown = frozenset({*SERIES_LABELS, *(matcher.name for matcher in sel.matchers)})
        snapshots = read_snapshots(self.reader, sel, times_ms, shown)
        judged = (group for snapshot in snapshots for group in snapshot if STUCK in names)
        limit_of = self.history.limits(self.reader, sel.tenants, judged)
        for time_ms, snapshot in zip(times_ms, snapshots, strict=True):
            for group in snapshot:
                if RUNNING in names:
                    yield RUNNING, only(group.labels, shown), time_ms, group.calls
                if limit_of(group).is_exceeded(group.age_seconds):
                    yield STUCK, only(group.labels, shown), time_ms, group.calls

    def _deaths(self, sel: Selection, times_ms: range) -> Iterator[_Point]:
        window_ms = max(WINDOW_MS, times_ms.step)
        read = replace(sel, start_ms=times_ms[0] - window_ms, end_ms=times_ms[-1] - 1)
        [rows] = self.reader.rows(read, (DEATHS,), {LABEL_SERVICE_NAME, *(matcher.name for matcher in sel.matchers)})
        for row in rows:
            first_ms = (row.time_ms // times_ms.step + 1) * times_ms.step
            for time_ms in range(first_ms, first_ms + window_ms, times_ms.step):
                if time_ms in times_ms:
                    yield PROCESS_DEATHS, row.labels, time_ms, row.total
