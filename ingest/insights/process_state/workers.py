"""Reads how busy the workers of a service are. A worker is a process or a thread that runs one call at a time."""

from collections import Counter, defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import NamedTuple

from ingest.insights.process_state.reader import ProcessStateReader
from ingest.profiles.calls import LABEL_ROUTE, LABEL_TASK, Handler
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.querier.types import Selection
from phlareweb.common.profiles.process_state import LABEL_WORKER_POOL, WEB_POOL, WORKER_BUSY, WORKER_CAPACITY
from phlareweb.common.time_units import NS_PER_MS


class WorkerPool(NamedTuple):
    """Workers that take their calls from the same source, on all hosts."""

    service: str
    name: str

    @property
    def is_web(self) -> bool:
        """Whether the workers serve requests, rather than run tasks."""
        return self.name == WEB_POOL

    def handler(self, frame: str) -> Handler:
        """Return the route or task that a frame of ``WORKER_BUSY`` names."""
        method, _, route = frame.partition(" ")
        return Handler(LABEL_ROUTE, route, method) if self.is_web else Handler(LABEL_TASK, frame)


@dataclass(slots=True)
class WorkerTime:
    """The time that the workers of a pool had, and the part of it that they spent in calls."""

    capacity_ns: int = 0
    busy_ns: Counter[str] = field(default_factory=Counter)  #: by frame

    @classmethod
    def total(cls, parts: Iterable[WorkerTime]) -> WorkerTime:
        """Return the sum of several steps."""
        total = cls()
        for part in parts:
            total.capacity_ns += part.capacity_ns
            total.busy_ns.update(part.busy_ns)
        return total

    @property
    def utilization(self) -> float:
        """The busy fraction of the capacity."""
        return self.fraction(self.busy_ns.total())

    def fraction(self, time_ns: int) -> float:
        """Return a time as a fraction of the capacity, which calls that began before the range may exceed."""
        return time_ns / max(self.capacity_ns, self.busy_ns.total()) if self.capacity_ns > 0 else 0.0


def read_worker_time(
    reader: ProcessStateReader, sel: Selection, step_ms: int, by_handler: bool = True
) -> dict[WorkerPool, dict[int, WorkerTime]]:
    """Return the time of each pool by the start of the step. Steps in which no capacity is known are missing."""
    group_by = LABEL_SERVICE_NAME, LABEL_WORKER_POOL
    capacity, busy = reader.rows(sel, (WORKER_CAPACITY, WORKER_BUSY), group_by, step_ms, by_leaf=by_handler)
    pools: dict[WorkerPool, dict[int, WorkerTime]] = defaultdict(dict)
    for row in capacity:
        pool = WorkerPool(*(label_value(row.labels, name) for name in group_by))
        pools[pool].setdefault(row.time_ms, WorkerTime()).capacity_ns += row.total
    for row in busy:
        pool = WorkerPool(*(label_value(row.labels, name) for name in group_by))
        if (step := pools.get(pool, {}).get(row.time_ms)) is not None:
            step.busy_ns[row.leaf] += row.total
    return dict(pools)


def read_worker_count(reader: ProcessStateReader, sel: Selection) -> int:
    """Return the number of workers that ran for the largest part of a short range, or 0 if none did."""
    [rows] = reader.rows(sel, (WORKER_CAPACITY,), reader.process_labels(sel))
    changes: Counter[int] = Counter()
    for row in rows:
        if row.leaf.isdecimal() and len(row.leaf) < 10 and (workers := int(row.leaf)):
            changes[row.time_ms] += workers
            changes[row.time_ms + row.total // (workers * NS_PER_MS)] -= workers
    durations_ms: Counter[int] = Counter()
    count = previous_ms = 0
    for time_ms, change in sorted(changes.items()):
        if count:
            durations_ms[count] += time_ms - previous_ms
        count, previous_ms = count + change, time_ms
    return max(durations_ms, key=durations_ms.__getitem__, default=0)
