"""Formats a table of lines for ``line_table.html``.

A table of lines includes the details of closed rows. They cost about a tenth of the page, whereas loading one row later
would repeat most of its queries.
"""

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from textwrap import dedent
from typing import Final, TypedDict

from ingest.insights.releases.analysis.growth import SiteGrowth, library_name
from ingest.insights.releases.analysis.upgrades import describe_upgrades
from ingest.insights.releases.packages import VersionChanges
from ingest.insights.service_stats.line_table import (
    NOTABLE_SHARE,
    costs_by_caller,
    explained_growth,
    has_more_work,
    landmarks,
    line_rows,
    own_callers,
)
from ingest.querier.types import Selection
from ingest.ui.figures import shown_number, shown_share, sign_of
from ingest.ui.service_scope import ServiceScope
from phlareweb.common.line_costs.breakdown import NOT_SAMPLED
from phlareweb.common.line_costs.costs import DESTINATION_FILE, STATEMENT_FILE, CostKind, StackCost
from phlareweb.common.line_costs.rows import (
    KIND_NAMES,
    NAMED_ROWS,
    PROFILER,
    LineCosts,
    LineRow,
    has_own_code,
    is_own_work,
    time_parts,
)
from phlareweb.common.profiles.call_sites import CallSite
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.text.service_lines import IN_PARALLEL

_MAX_LEAVES, _MAX_CALLERS, _CONTEXT_LINES = 4, 4, 3
#: A notable change is highlighted if the line changed by this factor.
_NOTABLE_FACTOR: Final = 1.5
#: A line that repeats a query or an outgoing call this often per call is marked as a possible N+1.
_MANY_OPERATIONS: Final = 10
#: By the file of their leaves, the costs with the number and with the time of operations.
_OPERATIONS: Final = {
    STATEMENT_FILE: (CostKind.QUERIES, CostKind.SQL),
    DESTINATION_FILE: (CostKind.OUTGOING_CALLS, CostKind.OUTGOING_TIME),
}


class FunctionRow(TypedDict):
    """A function or a caller in the details of a line, for ``service/functions.html``."""

    name: str
    place: str
    value: str
    before: str


class OperationRow(FunctionRow):
    """A statement or a destination in the details of a line. Its value is its time."""

    count: str  #: empty if it is unknown
    earlier_count: str
    errors: str  #: the share that failed
    service: str  #: behind the destination, if it is known
    service_address: str


class OperationList(TypedDict):
    """The queries or the outgoing calls of a line."""

    count: str
    is_repeated: bool  #: a possible N+1
    leaves: list[OperationRow]


class GrowthDetails(TypedDict):
    """Where a line's cost grew. The values are empty if it did not."""

    upgrade: str  #: the package that is blamed
    grown_title: str
    grown: list[FunctionRow]


class LineRowContext(GrowthDetails):
    """One line of ``service/line_table.html``."""

    title: str  #: of a row that is no line of code
    note: str
    site: CallSite
    text: str
    callee: str
    value: str
    before: str
    change: str
    trend: str  #: ``worse``, ``better``, or empty
    earlier_position: str
    bar: list[tuple[str, str, str]]
    parts: list[tuple[str, str, str]]
    queries: OperationList
    outgoing: OperationList
    callees: list[FunctionRow]
    meanwhile: list[FunctionRow]
    by_caller: list[FunctionRow]  #: for a helper's line, its cost per caller
    callers: Sequence[CallSite]  #: otherwise, the stack above it
    source: list[tuple[int, str]]
    may_have_source: bool
    address: str
    is_open: bool


class LineTableContext(TypedDict):
    """The context of ``service/line_table.html``."""

    titles: tuple[str, str]
    has_baseline: bool
    lacks_own_code: bool
    rows: list[LineRowContext]
    has_few_samples: bool
    upgrades: str
    totals: list[str]
    change: str
    parts: list[tuple[str, str, str]]


@dataclass(frozen=True, slots=True)
class LineTable:
    """How one table is shown."""

    scope: ServiceScope
    sel: Selection  #: with ``kind``, the flame graph that a row links to
    kind: ProfileType
    shown: Callable[[float], str]
    titles: tuple[str, str]  #: of the values and of the baseline
    is_per_call: bool = False
    changes: VersionChanges = field(default_factory=VersionChanges)  #: since the baseline
    has_counts: bool = True  #: False if the values are only samples, which do not count queries and outgoing calls

    def of(self, now: Sequence[StackCost], before: Sequence[StackCost] = ()) -> LineTableContext | None:
        """Return the table's context, or None if no line has a cost.

        The row in the URL is open, or else the row that grew most.
        """
        page = self.scope.page
        wanted, has_own = page.given.get("line", ""), has_own_code((*now, *before))
        rows = line_rows(now, before, page.own_only and has_own, wanted)
        if not any(row.now.costs for row in rows):
            return None
        totals = [sum(row[side].total for row in rows) for side in (0, 1)]
        unsampled = sum(abs(row.now.total - row.before.total) for row in rows if row.now.site == NOT_SAMPLED)
        least = NOTABLE_SHARE * max(totals) + unsampled if before and not self.changes.warning else math.inf
        named = [row for row in rows if row.now.is_at(wanted)]
        named = named or [
            row for row in rows if page.given.get("fn") in (row.now.site.function, row.now.frame.function)
        ]
        opened = max(named or rows, key=lambda row: (row.shown.site != PROFILER, max(0, _notable_change(row, least))))
        most = max(row.now.total for row in rows)
        return {
            "titles": self.titles,
            "has_baseline": bool(before),
            "lacks_own_code": page.own_only and not has_own,
            "rows": [self._row(row, rows, most, least, is_open=row is opened) for row in rows],
            "has_few_samples": any(side.has_few_samples for row in rows for side in row),
            "upgrades": f"{self.changes.warning} {describe_upgrades(self.changes.upgrades)}".strip(),
            "totals": [self.shown(total) for total in totals],
            "change": self._change(*totals),
            "parts": self._parts([cost for row in rows for cost in row.now.costs]),
        }

    def _row(self, row: LineRow, rows: Sequence[LineRow], most: float, least: float, is_open: bool) -> LineRowContext:
        line, site = row.shown, row.shown.site
        title, note = NAMED_ROWS.get(site, ("", ""))
        parts = {kind: row.now.part(kind) for kind in (*KIND_NAMES, CostKind.OVERLAP)}
        leaves, change = row.leaves(), _notable_change(row, least)
        callees = [leaf for leaf in leaves if leaf.shown.site.file not in _OPERATIONS and leaf.shown.site.function]
        has_callees = not all(is_own_work(leaf, row) for leaf in callees)
        is_line = bool(row.now.costs) and not title and site.file not in _OPERATIONS
        by_caller = costs_by_caller(row)[:_MAX_CALLERS]
        return {
            **self._growth(row, rows),
            "title": title,
            "note": note,
            "site": site,
            "text": line.text,
            "callee": line.callee,
            "value": self._figure(row.now),
            "before": self._figure(row.before),
            "change": self._change(row.now.total, row.before.total),
            "trend": "worse" if change > 0 else "better" if change and self.is_per_call else "",
            "earlier_position": row.before.site.position if row.before.site.line != site.line else "",
            "bar": list(stacked_bar(parts, most)),
            "parts": self._parts(row.now.costs),
            "queries": self._operations(row, leaves, STATEMENT_FILE),
            "outgoing": self._operations(row, leaves, DESTINATION_FILE),
            "callees": [self._leaf(leaf) for leaf in callees[:_MAX_LEAVES] if has_callees],
            "meanwhile": self._meanwhile(row),
            "by_caller": [self._function(caller, caller.site.position) for caller in by_caller],
            "callers": [] if by_caller else own_callers(line)[:_MAX_CALLERS],
            "source": excerpt(line),
            "may_have_source": site.file.endswith(".py"),
            "address": self.scope.explore(self.sel, self.kind, fn=line.frame.function) if is_line else "",
            "is_open": is_open,
        }

    def _figure(self, line: LineCosts) -> str:
        return ("~" if line.has_few_samples else "") + self.shown(line.total) if line.costs else ""

    def _growth(self, row: LineRow, rows: Sequence[LineRow]) -> GrowthDetails:
        if self.changes.warning or (explanation := explained_growth(row, rows, self.changes.upgrades)) is None:
            return {"upgrade": "", "grown_title": "", "grown": []}
        path, growth = explanation
        return {
            "upgrade": growth.upgrade.title if growth.upgrade else "",
            "grown_title": f"Where {'its CPU time' if has_more_work(row) else 'it'} grew, outermost first",
            "grown": [
                self._function(function, library_name(function.site)) for function in landmarks(path, growth, rows)
            ],
        }

    def _operations(self, row: LineRow, leaves: Sequence[LineRow], file: str) -> OperationList:
        """Describe a row's queries by statement, or its outgoing calls by destination. ``file`` marks those leaves."""
        counted, timed = _OPERATIONS[file]
        named = [leaf for leaf in leaves if leaf.shown.site.file == file]
        named.sort(key=lambda leaf: -max(side.part(timed) for side in leaf))
        page = self.scope.page
        links = page.destination_links if named and file == DESTINATION_FILE else {}
        count = row.now.part(counted)
        # A side whose operations have no names, as without ``--sql``, may have run any of them.
        is_named = [any(leaf[side].part(counted) for leaf in named) for side in (0, 1)]
        is_known = is_named[0] or (self.has_counts and not count)
        # Some profiles count only queries.
        was_known = is_named[1] or (file == STATEMENT_FILE and not row.before.part(counted))
        counts = (leaf.now.part(counted) for leaf in named if leaf.now.costs)
        repeated = max(counts, default=0 if row.shown.site in NAMED_ROWS else count)
        return {
            "count": shown_number(count) if count else "",
            "is_repeated": self.is_per_call and repeated >= _MANY_OPERATIONS,
            "leaves": [
                {
                    **self._function(SiteGrowth(leaf.shown.site, leaf.before.part(timed), leaf.now.part(timed)), ""),
                    "service": (service := links.get(leaf.shown.site.function, "")),
                    "service_address": page.onward("/service", service=service, query=None) if service else "",
                    "count": shown_number(leaf.now.part(counted)) if is_known else "",
                    "earlier_count": shown_number(leaf.before.part(counted)) if was_known else "",
                    "errors": shown_share(rate) if (rate := leaf.now.failure_rate) else "",
                }
                for leaf in named[:_MAX_LEAVES]
            ],
        }

    def _meanwhile(self, row: LineRow) -> list[FunctionRow]:
        now, before = (side.meanwhile() for side in row)
        return [
            self._function(SiteGrowth(CallSite(name, "", 0), before.get(name, 0.0), value), "")
            for name, value in now.items()
        ]

    def _leaf(self, leaf: LineRow) -> FunctionRow:
        site = leaf.shown.site
        return self._function(SiteGrowth(site, leaf.before.total, leaf.now.total), library_name(site))

    def _function(self, values: SiteGrowth, place: str) -> FunctionRow:
        now, before = (self.shown(value) if value else "–" for value in (values.after, values.before))
        return {"name": values.site.function, "place": place, "value": now, "before": before}

    def _parts(self, costs: Sequence[StackCost]) -> list[tuple[str, str, str]]:
        """Return the kind, name and value of each part of a call's time, largest first."""
        if not self.is_per_call:
            return []
        return [
            (kind, IN_PARALLEL if value < 0 else name, self.shown(abs(value)))
            for kind, name, value in time_parts(costs)
        ]

    def _change(self, now: float, before: float) -> str:
        return "" if self.shown(now) == self.shown(before) else sign_of(now - before) + self.shown(abs(now - before))


def stacked_bar(parts: Mapping[CostKind, float], most: float) -> Iterator[tuple[str, str, str]]:
    """Yield the kind, position and width of each segment of a bar whose full width is ``most``.

    The segments of parallel work are shortened by their overlap, so that the bar shows the duration.
    """
    start, overlap = 0.0, -parts.get(CostKind.OVERLAP, 0.0)
    used = sum(value for value in parts.values() if value > 0)
    for kind, whole in parts.items():
        if whole > 0 and most > 0 and used > overlap:
            value = whole * (1 - overlap / used)
            yield kind, f"{100 * start / most:.2f}%", f"{100 * value / most:.2f}%"
            start += value


def excerpt(line: LineCosts) -> list[tuple[int, str]]:
    """Return the numbered source text around a line, without its common indentation."""
    text = line.sources.function_at(line.frame)
    numbers = [number for number in sorted(text) if abs(number - line.site.line) <= _CONTEXT_LINES]
    return list(zip(numbers, dedent("\n".join(text[number] for number in numbers)).split("\n"), strict=False))


def _notable_change(row: LineRow, least: float) -> float:
    """Return how much a line grew, or 0 if the change is small or may be chance."""
    smaller, larger = sorted((row.now.total, row.before.total))
    is_notable = larger - smaller >= least and larger >= _NOTABLE_FACTOR * smaller
    is_notable &= not max(row, key=lambda side: side.total).has_few_samples
    return row.now.total - row.before.total if is_notable and row.now.site != NOT_SAMPLED else 0.0
