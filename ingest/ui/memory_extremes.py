"""The part of the memory tab that shows the peak of single processes, and how close cgroups are to their limits."""

from collections import Counter
from dataclasses import replace
from datetime import datetime
from typing import Final, TypedDict

from ingest.insights.process_state.memory import CgroupMemory, read_cgroups, read_mapped_memory, read_peak
from ingest.insights.process_state.reader import upload_at
from ingest.insights.service_stats.timelines import TimeGrid
from ingest.profiles.processes import host_of, process_title
from ingest.profiles.stacks.site_nodes import call_sites
from ingest.ui.charts import TimeChartContext
from ingest.ui.figures import as_datetime, shown_bytes, shown_share
from ingest.ui.service_scope import ServiceScope
from phlareweb.common.profiles.call_sites import CallSite
from phlareweb.common.profiles.process_state import CGROUP_LIMIT, HEAP_PEAK, RESIDENT
from phlareweb.common.time_units import MS_PER_MINUTE

_MAX_LINES: Final = 5
#: A cgroup is current if it was reported this shortly before the end.
_LATEST_MS: Final = 3 * MS_PER_MINUTE


class PeakPanel(TypedDict):
    """The most memory that one process had."""

    size: str
    at: datetime
    process: str
    is_between_uploads: bool
    holders: list[tuple[CallSite, str]]  #: the lines that had allocated it, with their sizes


class LimitPanel(TypedDict):
    """The memory of the cgroup that is closest to its limit."""

    share: str
    usage: str
    limit: str
    host: str
    chart: TimeChartContext | None


def peak_panel(scope: ServiceScope) -> PeakPanel | None:
    """Return the most memory that one process had in the range, with the lines that held it if they are known."""
    reader, types = scope.page.process_state, scope.service.types
    kind = HEAP_PEAK if HEAP_PEAK in types.every else types.heap or types.memory
    peak = kind and read_peak(reader, scope.now, kind)
    if not (kind and peak):
        return None
    snapshot = upload_at(scope.now, peak.process, peak.time_ms)
    mapped = read_mapped_memory(reader, snapshot) if kind == HEAP_PEAK else Counter()
    lines = [] if kind == RESIDENT else (call_sites(reader.profile(snapshot, kind)) + mapped).most_common(_MAX_LINES)
    return {
        "size": shown_bytes(peak.size + mapped.total()),
        "at": as_datetime(peak.time_ms),
        "process": process_title(peak.process),
        "is_between_uploads": kind == HEAP_PEAK,
        "holders": [(site, shown_bytes(size)) for site, size in lines],
    }


def limit_panel(scope: ServiceScope) -> LimitPanel | None:
    """Return the usage of the cgroup that is closest to its limit, and a chart of the fullest cgroup at each time."""
    if CGROUP_LIMIT not in scope.service.types.every:
        return None
    reader, charts = scope.page.process_state, scope.charts()
    grid = charts.grid if charts else TimeGrid.of(scope.service)
    # The service's period ends within a step, so its last uploads may be a little later.
    end_ms = min(scope.whole.end_ms, scope.service.end_ms + _LATEST_MS // 2)
    latest = read_cgroups(reader, replace(scope.whole, start_ms=end_ms - _LATEST_MS, end_ms=end_ms), 1)
    if not latest:
        return None
    fullest, whole_steps = latest[0], replace(scope.whole, start_ms=grid.start_ms, end_ms=grid.end_ms - 1)
    shares = _fullest(read_cgroups(reader, whole_steps, grid.step_ms), grid) if charts else []
    return {
        "share": shown_share(fullest.share),
        "usage": shown_bytes(fullest.usage.values[-1]),
        "limit": shown_bytes(fullest.limit),
        "host": host_of(fullest.usage.labels),
        "chart": charts.chart("Share of the memory limit", {"": shares}, "share") if charts else None,
    }


def _fullest(cgroups: list[CgroupMemory], grid: TimeGrid) -> list[float | None]:
    shares: dict[int, float] = {}
    for cgroup in cgroups:
        steps = ((cgroup.usage.times_ms - grid.start_ms) // grid.step_ms).tolist()
        for step, share in zip(steps, (cgroup.usage.values / cgroup.limits).tolist(), strict=True):
            shares[step] = max(share, shares.get(step, 0.0))
    return [shares.get(step) for step in range(grid.steps)]
