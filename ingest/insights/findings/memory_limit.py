"""Warns when the memory of a cgroup grows so fast that it will soon reach its limit."""

from functools import partial
from typing import Final, NamedTuple

import numpy as np

from ingest.insights.findings.briefs import ARROW
from ingest.insights.findings.causes import Cause
from ingest.insights.findings.findings import Condition, Finding, Sparkline, service_page
from ingest.insights.findings.hours import sparkline_values
from ingest.insights.findings.kinds import FindingKind, SymptomKind
from ingest.insights.findings.scope import CheckResult, CheckScope
from ingest.insights.findings.thresholds import (
    LIMIT_BLOCKS,
    LIMIT_HORIZON_FACTOR,
    LIMIT_WINDOW_MINUTES,
    MIN_BLOCK_RISE,
    MIN_LIMIT_GROWTH,
    NEARLY_FULL,
)
from ingest.insights.process_state.memory import CgroupMemory, read_cgroups
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.profiles.processes import host_of
from ingest.querier.types import Selection
from phlareweb.common.text.units import counted, quantity
from phlareweb.common.time_units import MS_PER_MINUTE, MS_PER_SECOND

_STEP_MS: Final = 20 * MS_PER_SECOND
#: A cgroup whose last point is older has been stopped.
_CURRENT_MS: Final = 2 * MS_PER_MINUTE


class LimitForecast(NamedTuple):
    """Steady growth up to the last point, and the time that it leaves."""

    start_ms: int
    before: float  #: the bytes in use at ``start_ms``
    left_ms: float


def forecast(cgroup: CgroupMemory) -> LimitForecast | None:
    """Return the longest steady growth that will reach the limit soon, or None."""
    usage, least = cgroup.usage, MIN_LIMIT_GROWTH * cgroup.limit
    free = max(0.0, cgroup.limit - usage.values[-1])
    for minutes in sorted(LIMIT_WINDOW_MINUTES, reverse=True):
        length_ms = minutes * MS_PER_MINUTE
        bounds = usage.times_ms.searchsorted(np.linspace(usage.last_ms - length_ms, usage.last_ms, LIMIT_BLOCKS + 1))
        first = int(bounds[0])
        if usage.first_ms > usage.last_ms - length_ms or not np.diff(bounds).all():
            continue
        # Minima ignore the spikes of single calls.
        rises = np.diff(np.minimum.reduceat(usage.values, bounds[:-1]))
        if rises.sum() < least or rises.min() < MIN_BLOCK_RISE * rises.mean():
            continue
        # Up to an earlier peak, this may be one more tooth of a sawtooth.
        if cgroup.share < NEARLY_FULL and usage.values[-1] < usage.values[: first + 1].max() + least:
            continue
        # A cache that fills grows less in each block, and the sum of that geometric series may stay below the limit.
        rise, ratio = min(rises.mean(), rises[-1]), (rises[-2:].sum() / rises[:2].sum()) ** (1 / (len(rises) - 2))
        left_ms = free / rise * length_ms / LIMIT_BLOCKS
        if left_ms <= LIMIT_HORIZON_FACTOR * length_ms and rise * ratio >= free * (1 - ratio):
            return LimitForecast(int(usage.times_ms[first]), float(usage.values[first]), float(left_ms))
    return None


def check_memory_limit(scope: CheckScope, last: CheckResult[None]) -> CheckResult[None]:
    """Return a finding about the cgroup of a service that will reach its limit first, if there is one."""
    reader, service, now_ms = scope.reader, scope.service, scope.now_ms
    start_ms = now_ms - (max(LIMIT_WINDOW_MINUTES) + 2) * MS_PER_MINUTE
    sel = Selection((scope.tenant,), scope.matchers, None, start_ms, now_ms)
    cgroups = scope.batch.read("cgroups", sel, partial(read_cgroups, reader, step_ms=_STEP_MS), _service_of)
    current = (cgroup for cgroup in cgroups if now_ms - cgroup.usage.last_ms <= _CURRENT_MS)
    growing = [(growth, cgroup) for cgroup in current if (growth := forecast(cgroup))]
    growing.sort(key=lambda pair: pair[0].left_ms)
    return last.followed_by(_finding(service, *pair) for pair in growing[:1])


def _service_of(cgroup: CgroupMemory) -> str:
    return label_value(cgroup.usage.labels, LABEL_SERVICE_NAME)


def _finding(service: str, growth: LimitForecast, cgroup: CgroupMemory) -> Finding:
    usage, host = cgroup.usage, host_of(cgroup.usage.labels)
    before, now, limit = (quantity(round(size), "bytes") for size in (growth.before, usage.values[-1], cgroup.limit))
    left_minutes, minutes = max(1, round(growth.left_ms / MS_PER_MINUTE)), usage.last_ms - growth.start_ms
    period = counted(round(minutes / MS_PER_MINUTE), "minute")
    return Finding(
        kind=FindingKind.LIMIT,
        subject=service,
        service=service,
        title=f"Memory limit of {limit} in about {counted(left_minutes, 'minute')}",
        change=f"{before}{ARROW}{now}",
        text=(
            f"At this rate, {service}{f' on {host}' if host else ''} reaches its memory limit of {limit} in about "
            f"{counted(left_minutes, 'minute')}. It grew from {before} to {now} in {period}."
        ),
        path=service_page(service, growth.start_ms - minutes, tab="memory"),
        since_ms=growth.start_ms,
        condition=Condition(kind=SymptomKind.LIMIT, cause=Cause(is_memory=True)),
        size=1 / left_minutes,
        chart=Sparkline(
            f"memory of the cgroup, {period}",
            sparkline_values(usage.values[usage.times_ms >= growth.start_ms]),
            "bytes",
        ),
    )
