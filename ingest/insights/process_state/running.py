"""Summarizes the calls that are running at one time, by route or task, and reads where the oldest are."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Final

from ingest.insights.calls.kinds import CallKind
from ingest.insights.process_state.call_notes import CallNotes
from ingest.insights.process_state.history import DurationHistory
from ingest.insights.process_state.reader import ProcessStateReader, upload_at
from ingest.insights.process_state.snapshots import RunningGroup, read_snapshots
from ingest.insights.process_state.stacks import CodeStack
from ingest.insights.process_state.stuck import StuckLimit
from ingest.profiles.calls import LABEL_CALL_KIND, Handler
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.stacks.columns import Labels
from ingest.querier.types import Selection
from phlareweb.common.profiles.call_sites import CallSite
from phlareweb.common.profiles.process_state import RUNNING_CALLS, age_seconds
from phlareweb.common.time_units import MS_PER_SECOND

#: Each process has its own timestamp, so each snapshot whose stacks are read takes a query.
MAX_SNAPSHOTS_READ: Final = 6


@dataclass(frozen=True, slots=True)
class RunningLine:
    """The running calls of one handler that are at the same line."""

    stack: CodeStack  #: of the oldest call
    calls: int
    age_seconds: int  #: of the oldest call
    process: Labels  #: of the oldest call
    notes: CallNotes  #: of the oldest call


@dataclass(frozen=True, slots=True)
class RunningCalls:
    """The running calls of one route or task. Its streams are listed separately."""

    service: str
    handler: Handler
    groups: tuple[RunningGroup, ...]  #: oldest first
    stuck: int
    limit: StuckLimit  #: empty unless the oldest call is old enough to be judged
    #: Oldest first. They cover fewer than :attr:`calls` if the stacks of some processes were not read.
    lines: tuple[RunningLine, ...] = ()

    @property
    def calls(self) -> int:
        """The number of calls, including the stuck ones."""
        return sum(group.calls for group in self.groups)

    @property
    def oldest(self) -> RunningGroup:
        """The calls that have run longest."""
        return self.groups[0]

    @property
    def since_ms(self) -> int:
        """The time by which the oldest call had begun."""
        return self.oldest.time_ms - self.oldest.age_seconds * MS_PER_SECOND


def read_running(reader: ProcessStateReader, history: DurationHistory, sel: Selection) -> list[RunningCalls]:
    """Return the calls that were running at the end of a selection, without lines. Stuck calls are first."""
    [snapshot] = read_snapshots(reader, sel, [sel.end_ms])
    limit_of = history.limits(reader, sel.tenants, snapshot)
    by_handler: dict[tuple[str, Handler, bool], list[RunningGroup]] = defaultdict(list)
    for group in sorted(snapshot, key=lambda group: (-group.age_seconds, group.labels)):
        if (handler := group.handler) is not None:
            by_handler[group.service, handler, group.is_stream].append(group)
    running = [
        RunningCalls(service, handler, tuple(groups), _count_stuck(groups, map(limit_of, groups)), limit_of(groups[0]))
        for (service, handler, _), groups in by_handler.items()
    ]
    return sorted(running, key=lambda calls: (-calls.stuck, calls.oldest.is_stream, -calls.oldest.age_seconds))


def _count_stuck(groups: Iterable[RunningGroup], limits: Iterable[StuckLimit]) -> int:
    return sum(group.calls for group, limit in zip(groups, limits, strict=True) if limit.is_exceeded(group.age_seconds))


def with_lines(
    reader: ProcessStateReader,
    sel: Selection,
    running: Sequence[RunningCalls],
    min_age_seconds: int = 0,
    snapshots: int = MAX_SNAPSHOTS_READ,
) -> list[RunningCalls]:
    """Add the lines of the calls in the processes that have each handler's oldest calls, taking handlers in turn.

    A process whose calls are all younger than ``min_age_seconds`` is skipped. At most ``snapshots`` are read.
    """
    wanted = [
        (turn, index, process, time_ms)
        for index, calls in enumerate(running)
        for turn, (process, time_ms) in enumerate(
            {group.process: group.time_ms for group in calls.groups if group.age_seconds >= min_age_seconds}.items()
        )
    ]
    lines: dict[int, list[RunningLine]] = defaultdict(list)
    for _, index, process, time_ms in sorted(wanted)[:snapshots]:
        kind = Matcher(LABEL_CALL_KIND, "=" if running[index].oldest.is_stream else "!=", CallKind.STREAM.value)
        snapshot = upload_at(sel, process, time_ms, (*running[index].handler.exact_matchers, kind))
        for counted in reader.stacks(snapshot, RUNNING_CALLS):
            if (age := age_seconds(counted.leaf)) is not None:
                lines[index].append(RunningLine(counted.stack, counted.value, age, process, counted.notes))
    return [replace(calls, lines=_by_line(lines[index])) for index, calls in enumerate(running)]


def _by_line(lines: Iterable[RunningLine]) -> tuple[RunningLine, ...]:
    merged: dict[CallSite, RunningLine] = {}
    for line in sorted(lines, key=lambda line: (-line.age_seconds, -line.calls, line.stack.site)):
        older = merged.get(line.stack.site)
        merged[line.stack.site] = line if older is None else replace(older, calls=older.calls + line.calls)
    return tuple(merged.values())
