"""Compares the memory usage of each process, in bytes.

Comparing shares would not reveal a leak. Shares barely change when a process's largest function grows, and the other
processes dilute any change that remains.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

import numpy as np

from ingest.insights.releases.analysis.thresholds import (
    MEMORY_NOISE_FACTOR,
    MIN_MEMORY_BYTES,
    MIN_MEMORY_CHANGE,
    MIN_MEMORY_POINTS,
)
from ingest.profiles.flamegraph.flamegraph import top_functions
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.profiles.processes import host_of, process_name
from ingest.profiles.stacks.columns import Labels, StackProfile
from ingest.profiles.step_series import StepSeries
from phlareweb.common.text.units import quantity

#: A process's points are averaged into at most this many intervals.
_INTERVALS: Final = 12
#: The median absolute second difference of normally distributed noise, in standard deviations.
_SECOND_DIFFERENCE: Final = 0.6745 * 6**0.5


@dataclass(frozen=True, slots=True)
class MemoryChange:
    """The process whose memory changed most. Growth takes precedence over shrinkage."""

    process: str  #: the process's name; empty if it is the only process and has no host label
    labels: Labels
    baseline: Labels  #: the labels of the process on the left side that it is compared with
    left_bytes: int  #: the baseline's average
    right_bytes: int  #: the process's average
    last_bytes: int  #: the process's last value on the right side
    grew: int  #: number of processes that grew
    shrank: int
    processes: int  #: number of processes that were compared
    function: str = ""  #: the function that accounts for most of the change, if there is one

    @property
    def points(self) -> float:
        """The change in percent of the baseline."""
        return 100 * (self.right_bytes - self.left_bytes) / max(self.left_bytes, 1)


class _Level(NamedTuple):
    """The memory usage of one process on one side of a comparison, in bytes."""

    labels: Labels
    average: float
    noise: float
    last: float


def memory_change(left: Sequence[StepSeries], right: Sequence[StepSeries]) -> MemoryChange | None:
    """Compare each process of the right side with its baseline. Return None if no process changed.

    A baseline is a set of processes on the left side. A process counts as changed if its average memory usage is
    clearly above or below the average of every process in its baseline.
    """
    changes: list[tuple[_Level, _Level]] = []
    compared = list(_with_baselines(_levels(left), _levels(right)))
    for process, baseline in compared:
        nearest = baseline[0] if process.average < baseline[0].average else baseline[-1]
        is_outside = not baseline[0].average <= process.average <= baseline[-1].average
        noise = float(np.hypot(process.noise, nearest.noise))
        if is_outside and differs(nearest.average, process.average, MEMORY_NOISE_FACTOR * noise):
            changes.append((baseline[(len(baseline) - 1) // 2], process))
    grown = [(before, after) for before, after in changes if after.average > before.average]
    if not changes:
        return None
    before, after = max(grown or changes, key=lambda pair: abs(pair[1].average - pair[0].average))
    return MemoryChange(
        process=process_name(after.labels, (process.labels for process in right)),
        labels=after.labels,
        baseline=before.labels,
        left_bytes=round(before.average),
        right_bytes=round(after.average),
        last_bytes=round(after.last),
        grew=len(grown),
        shrank=len(changes) - len(grown),
        processes=len(compared),
    )


def differs(left_bytes: float, right_bytes: float, noise: float = 0.0) -> bool:
    """Return whether two amounts of memory differ by enough to be reported, and by more than ``noise``."""
    return abs(right_bytes - left_bytes) > max(
        MIN_MEMORY_BYTES, MIN_MEMORY_CHANGE * min(left_bytes, right_bytes), noise
    )


def responsible_function(left: StackProfile, left_bytes: float, right: StackProfile, right_bytes: float) -> str:
    """Return the function whose self memory accounts for more than half of a change, or else an empty string.

    The profiles are scaled to ``left_bytes`` and ``right_bytes``, so each profile may be an average over any period and
    any number of processes.
    """
    change: dict[str, float] = defaultdict(float)
    for profile, signed_bytes in ((left, -left_bytes), (right, right_bytes)):
        total = int(profile.node_self.sum())
        if not total:
            return ""
        for name, own, _ in top_functions(profile):
            change[name] += own / total * signed_bytes / (right_bytes - left_bytes)
    largest = max(change, key=lambda name: change[name], default="")
    # Resident memory has no functions, only frames such as ``[anonymous memory]``.
    return largest if change[largest] > 0.5 and not largest.startswith("[") else ""


def memory_sentence(change: MemoryChange, lead: str = "") -> str:
    """Describe a change, such as "Memory of web-3 grew from 160 MiB to 600 MiB on average.".

    ``lead`` precedes the sentence on the function.
    """
    before, after, last = (
        quantity(size, "bytes") for size in (change.left_bytes, change.right_bytes, change.last_bytes)
    )
    subject = f"Memory of {change.process}" if change.process else "Memory in use"
    verb, count = ("grew", change.grew) if change.grew else ("shrank", change.shrank)
    if host_of(change.labels) == host_of(change.baseline):
        text = f"{subject} {verb} from {before} to {after} on average"
    else:
        text = f"{subject} is {after} on average, {'up' if change.grew else 'down'} from {before} in the baseline"
    if differs(change.right_bytes, change.last_bytes):
        text += f" (last value: {last})"
    text += f". {lead}{change.function} accounts for most of the change." if change.function else "."
    return text if change.processes == 1 else f"{text} {count} of {change.processes} processes {verb}."


def _levels(processes: Sequence[StepSeries]) -> list[_Level]:
    """Return the memory usage of each process that has enough data points, lowest average first."""
    found = []
    for process in processes:
        count = len(process.values)
        if count >= MIN_MEMORY_POINTS:
            starts = np.linspace(0, count, min(count, _INTERVALS), endpoint=False).astype(np.int64)
            intervals = np.add.reduceat(process.values, starts) / np.diff(starts, append=count)
            # Second differences ignore a trend, and their median ignores a step.
            noise = float(np.median(np.abs(np.diff(intervals, 2)))) / _SECOND_DIFFERENCE
            found.append(_Level(process.labels, float(process.values.mean()), noise, float(process.values[-1])))
    return sorted(found, key=lambda level: level.average)


def _with_baselines(left: Sequence[_Level], right: Sequence[_Level]) -> Iterator[tuple[_Level, Sequence[_Level]]]:
    """Pair each process on the right side with its baseline on the left side, preserving the ascending input order.

    In order of preference, the baseline is the same process, the service's processes on the same host, or all processes
    of the service. A process is skipped if its service is missing from the left side. But if the two sides have no
    service in common, the baseline is the whole left side.
    """
    groups: dict[object, list[_Level]] = defaultdict(list)
    for process in left:
        for key in _keys(process.labels):
            groups[key].append(process)
    matches = [next((groups[key] for key in _keys(process.labels) if key in groups), None) for process in right]
    for process, match in zip(right, matches if any(matches) else [left] * len(right), strict=True):
        if match:
            yield process, match


def _keys(labels: Labels) -> tuple[object, ...]:
    service = label_value(labels, LABEL_SERVICE_NAME)
    return labels, (service, host_of(labels)), service
