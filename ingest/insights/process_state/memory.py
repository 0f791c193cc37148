"""Reads memory as extremes of single processes and cgroups. The sums and averages of gauges hide what kills them."""

from collections import Counter
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ingest.insights.process_state.reader import ProcessStateReader, only
from ingest.profiles.labels.labels import LABEL_SAMPLE_LABELS
from ingest.profiles.processes import process_label_names
from ingest.profiles.sample_filter import ExemplarKind
from ingest.profiles.stacks.columns import Labels
from ingest.profiles.stacks.site_nodes import call_sites
from ingest.profiles.step_series import StepSeries
from ingest.querier.types import Selection
from phlareweb.common.profiles.call_sites import CallSite
from phlareweb.common.profiles.process_state import BYTES_PER_KIB, CGROUP_LIMIT, CGROUP_USAGE, RESIDENT
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.time_units import MS_PER_DAY

#: Bounds the size of a result that has one total per upload.
_PEAK_WINDOW_MS: Final = MS_PER_DAY
_MAPPED_FRAMES: Final = ("[mapped files]", "[shared memory]")


class MemoryPeak(NamedTuple):
    """The largest upload of a gauge by one process."""

    size: int
    time_ms: int
    process: Labels


@dataclass(frozen=True, slots=True)
class CgroupMemory:
    """The memory of one cgroup over time, in bytes and without the file cache."""

    usage: StepSeries  #: its labels are those of the process that reports it
    limits: NDArray[np.float64]  #: at the same times

    @property
    def limit(self) -> float:
        """The latest limit."""
        return float(self.limits[-1])

    @property
    def share(self) -> float:
        """The latest usage as a fraction of the limit."""
        return float(self.usage.values[-1]) / self.limit


def read_peak(reader: ProcessStateReader, sel: Selection, kind: ProfileType) -> MemoryPeak | None:
    """Return the maximum of a gauge over the range and over the processes, or None if it has no profile."""
    sel = reader.bounded(replace(sel, profile_type=kind))
    sample_labels = reader.value(reader.querier.label_values(sel, LABEL_SAMPLE_LABELS))
    if not sample_labels:
        return _largest_row(reader, sel)
    # An upload is stored as one row per route or thread, possibly on different ingesters, so the rows are added here.
    all_names = reader.value(reader.querier.label_names(sel))
    names = process_label_names(all_names, sample_labels)
    peaks = []
    for start_ms in range(sel.start_ms, sel.end_ms + 1, _PEAK_WINDOW_MS):
        window = replace(sel, start_ms=start_ms, end_ms=min(sel.end_ms, start_ms + _PEAK_WINDOW_MS - 1))
        first_ms, [uploads] = reader.totals(window, (kind,), names, by_leaf=False)
        if len(uploads.total):
            largest = uploads.total.argmax()
            process = only(uploads.groups[uploads.group[largest]], frozenset(names))
            peaks.append(MemoryPeak(int(uploads.total[largest]), first_ms + int(uploads.step[largest]), process))
    return max(peaks, key=lambda peak: peak.size, default=None)


def read_mapped_memory(reader: ProcessStateReader, upload: Selection) -> Counter[CallSite]:
    """Return the resident files and shared memory in an upload of the Python profiler. Its heap includes neither."""
    parts = call_sites(reader.profile(upload, RESIDENT))
    return Counter({part: size for part, size in parts.items() if part.function in _MAPPED_FRAMES})


def _largest_row(reader: ProcessStateReader, sel: Selection) -> MemoryPeak | None:
    # A point covers the step that ends at it, and its exemplar is its largest profile.
    point = replace(sel, adds_up=True, start_ms=sel.end_ms)
    step_ms = sel.end_ms - sel.start_ms + 1
    lines = reader.value(reader.querier.select_series(point, step_ms, (), None, False, ExemplarKind.INDIVIDUAL))
    largest = next((exemplar for line in lines for exemplar in line.exemplars or () if exemplar), None)
    if largest is None:
        return None
    return MemoryPeak(largest.value, largest.time_ms, tuple(pair for pair in largest.labels if pair[0][:2] != "__"))


def read_cgroups(reader: ProcessStateReader, sel: Selection, step_ms: int) -> list[CgroupMemory]:
    """Return the cgroups that have a limit, the fullest first. A point is the mean of the step that ends at it."""
    names = tuple(sorted(reader.process_labels(sel)))
    points = replace(sel, adds_up=True, start_ms=min(sel.end_ms, sel.start_ms + step_ms - 1))
    usages, limits = (
        reader.value(reader.querier.select_series(replace(points, profile_type=kind), step_ms, names, None, True))
        for kind in (CGROUP_USAGE, CGROUP_LIMIT)
    )
    limit_lines = {line.labels: line for line in limits if min(line.values) > 0}
    cgroups = []
    for line in usages:
        if (limit := limit_lines.get(line.labels)) is not None:
            labels, times_ms = tuple(pair for pair in line.labels if pair[1]), np.array(line.timestamps_ms, np.int64)
            usage = StepSeries(labels, times_ms, BYTES_PER_KIB * np.array(line.values, np.float64))
            cgroups.append(CgroupMemory(usage, BYTES_PER_KIB * np.interp(times_ms, limit.timestamps_ms, limit.values)))
    return sorted(cgroups, key=lambda cgroup: -cgroup.share)
