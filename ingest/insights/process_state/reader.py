"""The queries from which the readers of this package are built."""

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple, Protocol

from ingest.alerting.rules.alerts import NEVER_NOTIFY
from ingest.insights.calls.steps import totals_by_type
from ingest.insights.process_state.stacks import CountedStack, counted_stacks
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, fingerprint
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.stacks.columns import Labels, StackProfile
from ingest.querier.observations import PROCESS_LABELS
from ingest.querier.service import Querier
from ingest.querier.totals import Totals
from ingest.querier.types import QueryResult, Selection, whole
from phlareweb.common.profiles.process_state import RESIDENT
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.time_units import MS_PER_MINUTE


class ResultCheck(Protocol):
    """Returns the value of a result, after recording or rejecting a partial one."""

    def __call__[T](self, result: QueryResult[T], /) -> T: ...


class TotalRow(NamedTuple):
    """The sum of the samples that have the same labels, step and leaf frame."""

    labels: Labels  #: without empty values
    time_ms: int  #: the start of the step
    leaf: str
    total: int


@dataclass(frozen=True, slots=True)
class ProcessStateReader:
    """A querier for single uploads. Every query may raise QueryRejectedError and UnavailableError."""

    querier: Querier
    value: ResultCheck = whole

    def bounded(self, sel: Selection) -> Selection:
        """Cut a selection to the range that the tenant's limits allow. Steps are counted from its start."""
        start_ms, end_ms = self.querier.bounds(replace(sel, start_ms=max(1, sel.start_ms)))
        if start_ms > max(1, sel.start_ms):  # the look-back limit moves with the clock, and would shift the steps
            start_ms = min(start_ms + MS_PER_MINUTE, end_ms)
        return replace(sel, start_ms=start_ms, end_ms=end_ms)

    def totals(
        self,
        sel: Selection,
        kinds: Sequence[ProfileType],
        group_by: Iterable[str],
        step_ms: int = 1,
        by_leaf: bool = True,
    ) -> tuple[int, list[Totals]]:
        """Return the start of the first step, and the totals of each type by leaf. The default step is one upload."""
        sel = self.bounded(sel)
        return sel.start_ms, self.value(totals_by_type(self.querier, sel, kinds, step_ms, sorted({*group_by}), by_leaf))

    def rows(
        self,
        sel: Selection,
        kinds: Sequence[ProfileType],
        group_by: Iterable[str],
        step_ms: int = 1,
        by_leaf: bool = True,
    ) -> list[list[TotalRow]]:
        """Like :meth:`totals`, as rows. Meant for rare events."""
        start_ms, tables = self.totals(sel, kinds, group_by, step_ms, by_leaf)
        return [list(_rows(table, start_ms, step_ms)) for table in tables]

    def process_labels(self, sel: Selection) -> frozenset[str]:
        """Return the names of the labels that identify the selected processes, including the user's own."""
        names = self.value(self.querier.label_names(self.bounded(replace(sel, profile_type=RESIDENT))))
        return frozenset({LABEL_SERVICE_NAME, *PROCESS_LABELS, *(name for name in names if name[:2] != "__")})

    def profile(self, sel: Selection, kind: ProfileType) -> StackProfile:
        """Return the sum of the selected profiles with their lines, also if they are gauges."""
        return self.value(self.querier.merge_by_location(replace(sel, profile_type=kind, adds_up=True)))

    def stacks(self, sel: Selection, kind: ProfileType) -> list[CountedStack]:
        """Return the stacks of a type whose leaf frame is an age or a cause, the largest first."""
        return counted_stacks(self.profile(sel, kind))


def of_service(sel: Selection, service: str, *more: Matcher) -> Selection:
    """Replace the matchers of a selection by that of a service, and ``more``. Staging stays apart from production."""
    environment = (matcher for matcher in sel.matchers if matcher.name == NEVER_NOTIFY[0])
    return replace(sel, matchers=(Matcher(LABEL_SERVICE_NAME, "=", service), *environment, *more))


def upload_at(sel: Selection, labels: Labels, time_ms: int, more: Iterable[Matcher] = ()) -> Selection:
    """Narrow a selection to what one process sent with one timestamp."""
    matchers = (*sel.matchers, *(Matcher(name, "=", value) for name, value in labels), *more)
    return replace(sel, matchers=tuple(dict.fromkeys(matchers)), start_ms=time_ms, end_ms=time_ms)


def event_id(time_ms: int, labels: Labels) -> str:
    """Return a stable id for something that happened to one process."""
    return f"{time_ms}-{fingerprint(labels) % 16**6:06x}"


def event_selection(sel: Selection, event: str) -> Selection | None:
    """Move a selection to the timestamp in an :func:`event_id`. Returns None if ``event`` is not such an id."""
    match = re.fullmatch(r"([1-9][0-9]{0,12})-[0-9a-f]{6}", event)
    return None if match is None else replace(sel, start_ms=int(match[1]), end_ms=int(match[1]))


def only(labels: Labels, names: frozenset[str]) -> Labels:
    """Return the labels that have one of ``names`` and a value."""
    return tuple(pair for pair in labels if pair[1] and pair[0] in names)


def _rows(table: Totals, start_ms: int, step_ms: int) -> Iterator[TotalRow]:
    groups = [tuple(pair for pair in labels if pair[1]) for labels in table.groups]
    columns = (column.tolist() for column in (table.group, table.step, table.leaf, table.total))
    for group, step, leaf, total in zip(*columns, strict=True):
        yield TotalRow(groups[group], start_ms + step * step_ms, table.leaves[leaf], total)
