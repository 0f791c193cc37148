"""Reads the deaths of processes: their causes, and what the processes were doing."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

import numpy as np

from ingest.insights.process_state.reader import ProcessStateReader, event_id, only, upload_at
from ingest.insights.process_state.snapshots import MAX_SNAPSHOT_AGE_MS
from ingest.insights.process_state.stacks import CodeStack
from ingest.profiles.calls import HANDLER_LABELS, Handler, handler_of
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.profiles.processes import LABEL_PROCESS
from ingest.profiles.stacks.columns import Labels
from ingest.profiles.stacks.site_nodes import call_sites
from ingest.querier.types import Selection
from phlareweb.common.profiles.call_sites import CallSite
from phlareweb.common.profiles.process_state import (
    BYTES_PER_KIB,
    CGROUP_LIMIT,
    DEATHS,
    HEAP,
    HEAP_PEAK,
    LAST_CALL_AGE,
    LAST_CALLS,
    LAST_STACKS,
    RESIDENT,
)
from phlareweb.common.time_units import MS_PER_HOUR

#: The calls of this many handlers are listed with their stacks, which takes two queries each.
_MAX_HANDLERS: Final = 5
_MAX_MEMORY_LINES: Final = 8
#: Growth before a death is looked for in this period, and counts from this factor and size.
_GROWTH_MS, _MIN_GROWTH_FACTOR, _MIN_GROWTH_BYTES = 12 * MS_PER_HOUR, 1.3, 32 << 20


@dataclass(frozen=True, slots=True)
class Death:
    """The end of a process that was neither stopped in order nor recycled."""

    time_ms: int
    process: Labels
    cause: str  #: ``out of memory``, ``signal SIGSEGV``, ``exit status 3``, ``timed out`` or ``unknown``
    handler: Handler | None  #: of the thread that crashed, or else of the oldest running call

    @property
    def id(self) -> str:
        """Identifies the death in a URL."""
        return event_id(self.time_ms, self.process)

    @property
    def service(self) -> str:
        """The name of the service."""
        return label_value(self.process, LABEL_SERVICE_NAME)


class InterruptedCalls(NamedTuple):
    """Calls of one handler that had the same stack when their process died."""

    handler: Handler
    stack: CodeStack
    calls: int
    age_ns: int  #: their mean


@dataclass(frozen=True, slots=True)
class LastMemory:
    """The last memory snapshot of a process. Sizes are bytes, and None if they were not measured."""

    resident: int | None = None
    limit: int | None = None  #: of the cgroup, which other processes share
    lines: tuple[tuple[CallSite, int], ...] = ()  #: the lines that held most of the heap, largest first


@dataclass(frozen=True, slots=True)
class DeathReport:
    """A death with everything that is known about it."""

    death: Death
    stack: CodeStack
    threads: tuple[tuple[CodeStack, int], ...]  #: the distinct last stacks, each with its number of threads
    running_calls: int
    calls: tuple[InterruptedCalls, ...]  #: oldest first; of at most ``_MAX_HANDLERS`` handlers
    memory: LastMemory


def read_deaths(reader: ProcessStateReader, sel: Selection) -> list[Death]:
    """Return the deaths in a selection, newest first."""
    names = reader.process_labels(sel)
    [rows] = reader.rows(sel, (DEATHS,), {*names, *HANDLER_LABELS})
    deaths = [Death(row.time_ms, only(row.labels, names), row.leaf, handler_of(dict(row.labels))) for row in rows]
    return sorted(deaths, key=lambda death: (-death.time_ms, death.process))


def read_last_stack(reader: ProcessStateReader, sel: Selection, death: Death) -> CodeStack:
    """Return the stack of the thread that crashed, or else of the oldest running call, or else of the main thread."""
    stacks = reader.stacks(upload_at(sel, death.process, death.time_ms), DEATHS)
    return stacks[0].stack if stacks else CodeStack()


def read_death_report(reader: ProcessStateReader, sel: Selection, death: Death) -> DeathReport:
    """Return the last stacks, the running calls and the last memory snapshot of a process."""
    last = upload_at(replace(sel, matchers=()), death.process, death.time_ms)
    calls: Counter[Handler] = Counter()
    ages_ns: Counter[Handler] = Counter()
    for sums, rows in zip(
        (calls, ages_ns), reader.rows(last, (LAST_CALLS, LAST_CALL_AGE), HANDLER_LABELS), strict=True
    ):
        for row in rows:
            if (handler := handler_of(dict(row.labels))) is not None:
                sums[handler] += row.total
    handlers = sorted(calls, key=lambda handler: -ages_ns[handler] / max(1, calls[handler]))[:_MAX_HANDLERS]
    interrupted = [entry for handler in handlers for entry in _interrupted_calls(reader, last, handler)]
    return DeathReport(
        death,
        read_last_stack(reader, last, death),
        tuple((counted.stack, counted.value) for counted in reader.stacks(last, LAST_STACKS)),
        calls.total(),
        tuple(sorted(interrupted, key=lambda entry: -entry.age_ns)),
        read_last_memory(reader, sel, death),
    )


def read_last_memory(reader: ProcessStateReader, sel: Selection, death: Death) -> LastMemory:
    """Return the memory of a process shortly before its death."""
    sel = replace(sel, matchers=())
    before = replace(upload_at(sel, death.process, death.time_ms), start_ms=death.time_ms - MAX_SNAPSHOT_AGE_MS)
    resident, *heaps = reader.rows(before, (RESIDENT, HEAP_PEAK, HEAP), ())
    last_ms = max((row.time_ms for row in resident), default=0)
    # Another process of the same host may be the one that reports the cgroup.
    host = upload_at(sel, tuple(pair for pair in death.process if pair[0] != LABEL_PROCESS), death.time_ms)
    [limit_rows] = reader.rows(replace(host, start_ms=before.start_ms), (CGROUP_LIMIT,), (LABEL_PROCESS,))
    limits = {row.total * BYTES_PER_KIB for row in limit_rows}
    lines: list[tuple[CallSite, int]] = []
    for kind, rows in zip((HEAP_PEAK, HEAP), heaps, strict=True):
        if rows and not lines:
            snapshot = upload_at(sel, death.process, max(row.time_ms for row in rows))
            lines = call_sites(reader.profile(snapshot, kind)).most_common(_MAX_MEMORY_LINES)
    return LastMemory(
        sum(row.total for row in resident if row.time_ms == last_ms) or None,
        limits.pop() if len(limits) == 1 else None,
        tuple(lines),
    )


def read_last_growth(reader: ProcessStateReader, sel: Selection, death: Death) -> tuple[int, int] | None:
    """Return the resident bytes of a process after its start-up and at its death, if it was growing until then."""
    last = upload_at(replace(sel, matchers=()), death.process, death.time_ms)
    _, [resident] = reader.totals(replace(last, start_ms=death.time_ms - _GROWTH_MS), (RESIDENT,), (), by_leaf=False)
    sizes = resident.total[resident.step.argsort()]
    # Its predecessors had the same labels.
    life = sizes[np.flatnonzero(_MIN_GROWTH_FACTOR * sizes[1:] < sizes[:-1]).max(initial=-1) + 1 :].tolist()
    if len(life) < 4:
        return None
    first, middle, end = life[max(1, len(life) // 10)], life[len(life) // 2], life[-1]
    has_grown = end >= max(_MIN_GROWTH_FACTOR * first, first + _MIN_GROWTH_BYTES)
    return (first, end) if has_grown and 4 * (end - middle) >= end - first else None


def _interrupted_calls(reader: ProcessStateReader, last: Selection, handler: Handler) -> Iterator[InterruptedCalls]:
    own = replace(last, matchers=(*last.matchers, *handler.exact_matchers))
    ages_ns = {counted.stack: counted.value for counted in reader.stacks(own, LAST_CALL_AGE)}
    for counted in reader.stacks(own, LAST_CALLS):
        yield InterruptedCalls(handler, counted.stack, counted.value, ages_ns.get(counted.stack, 0) // counted.value)
