"""Detects processes whose memory grows steadily for reasons other than warm-up or load."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

import numpy as np

from ingest.attention.findings import Finding, FindingKind, Sparkline, explore
from ingest.attention.hours import HourlyProfiles, Hours, drawn
from ingest.attention.thresholds import (
    GROWTH_HOURS,
    LEAST_GROWN_BYTES,
    LEAST_GROWTH,
    LEAST_HOURS,
    LEAST_HOURS_WITHOUT_LOAD,
    TIMES_ERROR,
    WARM_UP_HOURS,
)
from ingest.profiles.flamegraph.flamegraph import top_functions
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.profiles.labels.profile_type import ProfileType
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.stacks.columns import Labels
from ingest.querier.observations import INSTANCE_LABELS
from ingest.querier.types import whole
from ingest.text.units import quantity
from ingest.time_units import MS_PER_HOUR

#: Noise floor of the fit, as a fraction of the mean memory.
_LEAST_ERROR: Final = 1e-4
#: Hours at the start and the end of the growth that are compared to find the allocating function.
_ENDS: Final = 2


class Growth(NamedTuple):
    """Growth of the bytes in use over ``hours``, adjusted for load."""

    hours: int
    before: float
    now: float


def growth(memory: Hours, cores: Hours) -> Growth | None:
    """Return the memory growth of a process, or None if there is no significant growth.

    Memory use depends on load, so it is regressed on both time and CPU cores. If the load rises steadily over time, the
    two effects cannot be separated and the standard error is large. ``cores`` is all NaN if the CPU usage is unknown.
    """
    alive = np.flatnonzero(~np.isnan(memory))
    if not len(alive) or alive[-1] != len(memory) - 1:
        return None
    has_started = alive[0] > 0
    at = alive[alive >= max(len(memory) - GROWTH_HOURS, alive[0] + WARM_UP_HOURS * has_started)]
    has_load = not np.isnan(cores[at]).any()
    if len(at) < (LEAST_HOURS if has_load else LEAST_HOURS_WITHOUT_LOAD):
        return None
    held = memory[at]
    # A constant load makes the matrix singular; the pseudo-inverse ignores that column.
    columns = [np.ones(len(at)), at - at.mean(), *([cores[at] - cores[at].mean()] if has_load else [])]
    given = np.column_stack(columns)
    inverse = np.linalg.pinv(given.T @ given)
    fitted = inverse @ given.T @ held
    left = held - given @ fitted
    error = np.sqrt(left @ left / (len(at) - given.shape[1]) * inverse[1, 1]) + _LEAST_ERROR * held.mean()
    grown = float(fitted[1] * (at[-1] - at[0]))
    before = float(fitted[0] - grown / 2)
    is_clear = fitted[1] > TIMES_ERROR * error and grown > max(LEAST_GROWN_BYTES, LEAST_GROWTH * before)
    return Growth(int(at[-1] - at[0]), before, before + grown) if is_clear else None


def judge_memory(profiles: HourlyProfiles, one: ProfileType, cpu: Sequence[ProfileType]) -> Iterator[Finding]:
    """Yield a finding for each service with growing memory, describing the process that grew most."""
    hours = GROWTH_HOURS + WARM_UP_HOURS
    group_by = (LABEL_SERVICE_NAME, *INSTANCE_LABELS)
    held = profiles.recent(one, hours, group_by)
    cores: dict[Labels, Hours] = {}
    for of_cpu in cpu if held else ():
        cores |= profiles.recent(of_cpu, hours, group_by)
    growing: dict[str, dict[Labels, Growth]] = defaultdict(dict)
    for labels, memory in held.items():
        # An hour without CPU profiles counts as idle. With no CPU profiles at all, the load is unknown.
        load = np.nan_to_num(cores[labels]) if labels in cores else np.full(hours, np.nan)
        if (found := growth(memory, load)) is not None:
            growing[label_value(labels, LABEL_SERVICE_NAME)][labels] = found
    for service, processes in growing.items():
        labels = max(processes, key=lambda labels: processes[labels].now - processes[labels].before)
        yield _finding(profiles, one, service, labels, processes, held[labels])


def _finding(
    profiles: HourlyProfiles,
    one: ProfileType,
    service: str,
    labels: Labels,
    processes: Mapping[Labels, Growth],
    memory: Hours,
) -> Finding:
    grown = processes[labels]
    matchers = tuple(Matcher(name, "=", value) for name, value in labels if value)
    function = _allocating(profiles, one, matchers, grown.hours)
    instance = next((value for name, value in labels if name != LABEL_SERVICE_NAME and value), "")
    name = f"{instance} ({service})" if instance else service
    sizes = " to ".join(quantity(round(size), one.sample_unit) for size in (grown.before, grown.now))
    others = (
        f", as does the memory of {len(processes) - 1} more of the service's processes" if len(processes) > 1 else ""
    )
    cause = f" {function} allocates most of the added memory." if function else ""
    return Finding(
        kind=FindingKind.MEMORY,
        subject=service,
        text=f"Memory of {name} only grows: from {sizes} in {grown.hours} hours{others}.{cause}",
        path=explore(profiles.selection(one, matchers, grown.hours), function=function),
        since_ms=profiles.until_ms - grown.hours * MS_PER_HOUR,
        size=grown.now - grown.before,
        chart=Sparkline(f"memory in use, {len(memory)} hours", drawn(memory), one.sample_unit),
    )


def _allocating(profiles: HourlyProfiles, one: ProfileType, matchers: tuple[Matcher, ...], hours: int) -> str:
    """Return the function whose self memory grew most, or an empty string if none grew."""
    grown: dict[str, int] = defaultdict(int)
    for sign, first, last in ((-1, hours, hours - _ENDS), (1, _ENDS, 0)):
        merged = whole(profiles.querier.merge_by_name(profiles.selection(one, matchers, first, last), None))
        for name, own, _ in top_functions(merged):
            grown[name] += sign * own
    most = max(grown, key=lambda name: grown[name], default="")
    return most if most and grown[most] > 0 else ""
