"""Reads the memory that services have in use at the end of a range.

A process that has exited looks alive until its next profile is overdue. Adding its replacement meanwhile would double
the figure after each deploy, so only processes that are known to have run at the same time are summed.
"""

from collections import defaultdict
from collections.abc import Collection
from dataclasses import replace
from itertools import pairwise
from typing import Final

import numpy as np

from ingest.insights.service_stats.reader import ServiceReader, including
from ingest.profiles.labels.labels import LABEL_SAMPLE_LABELS, LABEL_SERVICE_NAME, label_value
from ingest.profiles.processes import process_label_names
from ingest.profiles.stacks.columns import Labels
from ingest.querier.types import Selection
from phlareweb.common.time_units import MS_PER_MINUTE, MS_PER_SECOND

#: Longer than it takes a process that uploads every minute to become overdue.
_WINDOW_MS: Final = 4 * MS_PER_MINUTE
#: The number of profiles in the window from which a process counts as uploading often.
_FREQUENT: Final = 3
_BY_SERVICE: Final = (LABEL_SERVICE_NAME,)

#: The seconds of the window in which each process of a service has a profile.
_Uploads = dict[Labels, list[int]]


def read_memory(reader: ServiceReader, sel: Selection, services: Collection[str]) -> dict[str, float]:
    """Return the value of the selection's gauge for those of ``services`` that have one."""
    recent = replace(sel, start_ms=sel.end_ms - _WINDOW_MS, look_back_ms=_WINDOW_MS)
    uploads = _read_uploads(reader, including(recent, services)) if reader.querier.reads_all_of(recent) else {}
    # The processes of a service share their upload interval, so these services have no older profile that is valid.
    frequent = {name for name in uploads.keys() & services if max(map(len, uploads[name].values())) >= _FREQUENT}
    changed = {name for name in frequent if len(_concurrent(uploads[name])) < len(uploads[name])}
    by_process = tuple(sorted({label for name in changed for process in uploads[name] for label, _ in process}))
    memory = _at_end(reader, sel, {*services} - frequent, _BY_SERVICE)
    memory |= _at_end(reader, recent, frequent - changed, _BY_SERVICE)
    for name, values in _at_end(reader, recent, changed, by_process).items():
        running = {process: seconds for process, seconds in uploads[name].items() if process in values}
        memory[name] = {process: values[process] for process in _concurrent(running)}
    return {name: sum(values.values()) for name, values in memory.items() if values}


def _read_uploads(reader: ServiceReader, sel: Selection) -> dict[str, _Uploads]:
    querier, value = reader.querier, reader.log.value
    names = value(querier.label_names(sel))
    of_samples = value(querier.label_values(sel, LABEL_SAMPLE_LABELS)) if LABEL_SAMPLE_LABELS in names else ()
    sent = value(querier.totals(sel, MS_PER_SECOND, process_label_names(names, of_samples)))
    starts = np.searchsorted(sent.group, np.arange(len(sent.groups) + 1)).tolist()
    uploads: dict[str, _Uploads] = defaultdict(dict)
    for process, (first, end) in zip(sent.groups, pairwise(starts), strict=True):
        if end > first:
            uploads[label_value(process, LABEL_SERVICE_NAME)][process] = sent.step[first:end].tolist()
    return uploads


def _at_end(
    reader: ServiceReader, sel: Selection, services: Collection[str], group_by: tuple[str, ...]
) -> dict[str, dict[Labels, float]]:
    """Return the gauge at the end of the range, by service and label group."""
    gauges: dict[str, dict[Labels, float]] = defaultdict(dict)
    if services:
        instant = replace(including(sel, services), start_ms=sel.end_ms)
        for line in reader.log.value(reader.querier.select_series(instant, 1, group_by, None, False)):
            if (name := label_value(line.labels, LABEL_SERVICE_NAME)) in services:
                gauges[name][line.labels] = line.values[-1]
    return gauges


def _concurrent(uploads: _Uploads) -> list[Labels]:
    """Return the processes that had begun when all were last known to run."""
    known = min((seconds[-1] for seconds in uploads.values()), default=0)
    return [process for process, seconds in uploads.items() if seconds[0] <= known]
