"""Finds the calls that were running at given times, from the snapshot that each process uploads.

A process without running calls sends no snapshot, but it does send its resident memory with the same timestamp. So a
snapshot is current until the process's next upload of either type, or until that upload is overdue.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import pairwise
from typing import Final, NamedTuple

import numpy as np

from ingest.insights.calls.kinds import CallKind
from ingest.insights.process_state.reader import ProcessStateReader, only
from ingest.profiles.calls import HANDLER_LABELS, LABEL_CALL_KIND, Handler, handler_of
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.profiles.stacks.columns import I64, Labels
from ingest.querier.totals import Totals
from ingest.querier.types import Selection
from phlareweb.common.profiles.process_state import RESIDENT, RUNNING_CALLS, age_seconds
from phlareweb.common.time_units import MS_PER_SECOND

#: No snapshot is current for longer. This allows for one lost upload at an interval of a minute.
MAX_SNAPSHOT_AGE_MS: Final = 150 * MS_PER_SECOND
#: An upload is overdue after this many of the process's intervals, but not sooner than the minimum.
_OVERDUE_INTERVALS: Final = 2.5
_MIN_OVERDUE_MS: Final = 30 * MS_PER_SECOND


class RunningGroup(NamedTuple):
    """The calls in one snapshot that have the same labels and age."""

    labels: Labels  #: of the process and of the calls
    process: Labels
    time_ms: int  #: of the snapshot
    age_seconds: int  #: a lower bound with two significant digits
    calls: int

    @property
    def service(self) -> str:
        """The name of the service."""
        return label_value(self.labels, LABEL_SERVICE_NAME)

    @property
    def handler(self) -> Handler | None:
        """The route or task."""
        return handler_of(dict(self.labels))

    @property
    def is_stream(self) -> bool:
        """Whether the calls are event streams or WebSockets, whose clients decide how long they last."""
        return label_value(self.labels, LABEL_CALL_KIND) == CallKind.STREAM


def read_snapshots(
    reader: ProcessStateReader, sel: Selection, times_ms: Sequence[int], more_labels: Iterable[str] = ()
) -> list[list[RunningGroup]]:
    """Return the calls that were running at each of ``times_ms``, which is ascending. The selection's range is ignored.

    The matchers on labels of calls, such as the route, do not apply to the uploads that end a snapshot.
    """
    sel = replace(sel, start_ms=times_ms[0] - MAX_SNAPSHOT_AGE_MS, end_ms=times_ms[-1])
    of_service = replace(sel, matchers=tuple(m for m in sel.matchers if m.name == LABEL_SERVICE_NAME))
    names = reader.process_labels(of_service)
    of_processes = replace(sel, matchers=tuple(matcher for matcher in sel.matchers if matcher.name in names))
    group_by = {*names, *HANDLER_LABELS, *more_labels}
    if of_processes == sel:
        start_ms, (running, resident) = reader.totals(sel, (RUNNING_CALLS, RESIDENT), group_by)
        uploads = _upload_times(names, (start_ms, running), (start_ms, resident))
    else:
        start_ms, [running] = reader.totals(sel, (RUNNING_CALLS,), group_by)
        resident_ms, [resident] = reader.totals(of_processes, (RESIDENT,), names)
        uploads = _upload_times(names, (start_ms, running), (resident_ms, resident))
    current = {process: _current_uploads(sent, np.array(times_ms)) for process, sent in uploads.items()}
    ages = [age_seconds(leaf) for leaf in running.leaves]
    snapshots: list[list[RunningGroup]] = [[] for _ in times_ms]
    for labels, rows in _groups(running):
        process = only(labels, names)
        for row in (rows.start + np.flatnonzero(np.isin(start_ms + running.step[rows], current[process]))).tolist():
            if (age := ages[running.leaf[row]]) is not None:
                time_ms = start_ms + int(running.step[row])
                group = RunningGroup(labels, process, time_ms, age, int(running.total[row]))
                for index in np.flatnonzero(current[process] == time_ms).tolist():
                    snapshots[index].append(group)
    return snapshots


def _groups(table: Totals) -> Iterator[tuple[Labels, slice]]:
    """Yield the non-empty labels of each group, and its rows."""
    starts = np.searchsorted(table.group, np.arange(len(table.groups) + 1)).tolist()
    for labels, (first, end) in zip(table.groups, pairwise(starts), strict=True):
        if end > first:
            yield tuple(pair for pair in labels if pair[1]), slice(first, end)


def _upload_times(names: frozenset[str], *tables: tuple[int, Totals]) -> dict[Labels, I64]:
    """Return the distinct timestamps of each process, given tables with the time of their first step."""
    times: dict[Labels, list[I64]] = defaultdict(list)
    for start_ms, table in tables:
        for labels, rows in _groups(table):
            times[only(labels, names)].append(start_ms + table.step[rows])
    return {process: np.unique(np.concatenate(parts)) for process, parts in times.items()}


def _current_uploads(uploads_ms: I64, times_ms: I64) -> I64:
    """Return the timestamp of the upload that is current at each time, or 0 if there is none."""
    latest = np.searchsorted(uploads_ms, times_ms, side="right") - 1
    interval_ms = np.diff(uploads_ms, prepend=0)[latest]
    overdue_ms = np.clip(_OVERDUE_INTERVALS * interval_ms, _MIN_OVERDUE_MS, MAX_SNAPSHOT_AGE_MS)
    return np.where((latest >= 0) & (times_ms - uploads_ms[latest] <= overdue_ms), uploads_ms[latest], 0)
