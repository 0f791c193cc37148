"""A comparison with all that explains it: causes, their lines of source, and both flame graphs."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import Final, NamedTuple

from ingest.profiles.comparison.comparison import ChangeKind, Comparison, FunctionChange
from ingest.profiles.flamegraph.flamegraph import FlameGraph
from ingest.profiles.repositories import RepositoryRule
from ingest.profiles.source_links import Repository, source_address
from ingest.profiles.stacks.function_lines import lines_of_function
from ingest.querier.service import Querier
from ingest.querier.source_code import labels_to_query, repository_of_series
from ingest.querier.types import Selection, whole

#: Share of everything from which a change is of interest.
SMALLEST_CHANGE: Final = 0.01
_MOST_FUNCTIONS: Final = 5
_MOST_LINES: Final = 3
#: Part of a function below which a line is left out.
_LEAST_OF_A_LINE: Final = 0.01
#: Points of time by which the newest revision in a range is told.
_MOMENTS: Final = 200
#: With less unchanged code than this share, nothing tells the load.
_LEAST_UNCHANGED: Final = 0.05


class Line(NamedTuple):
    """A line of a function."""

    file: str
    line: int  #: 0 = unknown
    part: float  #: of what the function takes
    url: str  #: of the line in its repository; empty = unknown


@dataclass(frozen=True, slots=True)
class Explanation:
    """Two selections and what changed between them."""

    left: Selection
    right: Selection
    found: Comparison
    lines: dict[str, tuple[Line, ...]] = field(default_factory=dict)  #: by function, the most expensive first
    graphs: tuple[FlameGraph, FlameGraph] | None = None

    @property
    def functions(self) -> list[FunctionChange]:
        """The largest causes; without any, the largest changes."""
        return ([one for one in self.found.findings if one.is_cause] or list(self.found.findings))[:_MOST_FUNCTIONS]

    def added_share(self, one: FunctionChange) -> float:
        """Return the share of the right side that a function takes more than it would have taken at the same load.

        Shares alone say too little: what grows from 10 to 55 % has added half, and not 45 %. The code that did not
        change tells the load.
        """
        causes = [cause for cause in self.found.findings if cause.is_cause]
        before = 1 - sum(cause.left_share for cause in causes)
        after = 1 - sum(cause.right_share for cause in causes)
        scale = after / before if min(before, after) >= _LEAST_UNCHANGED else 1.0
        added = one.right_share - one.left_share * scale
        return added if added * one.points > 0 else one.points / 100


@dataclass(frozen=True, slots=True)
class Explainer:
    """Asks the profiles. Methods raise QueryRejectedError and UnavailableError."""

    querier: Querier
    repositories: Sequence[RepositoryRule]

    def compared(self, left: Selection, right: Selection) -> Explanation:
        """Return what changed, without lines and graphs."""
        return Explanation(left, right, whole(self.querier.compare(left, right, SMALLEST_CHANGE)))

    def with_lines(self, one: Explanation) -> Explanation:
        """Add the lines of its functions: of the left side for those that are gone."""
        gone = [found.function for found in one.functions if found.change is ChangeKind.GONE]
        there = [found.function for found in one.functions if found.change is not ChangeKind.GONE]
        return replace(one, lines=self._lines(one.left, gone) | self._lines(one.right, there))

    def with_graphs(self, one: Explanation) -> Explanation:
        """Add the flame graphs of both sides."""
        return replace(one, graphs=(self.graph(one.left), self.graph(one.right)))

    def graph(self, selection: Selection) -> FlameGraph:
        """Return a flame graph with the tenant's usual number of nodes."""
        return whole(self.querier.merge_stacktraces(selection, 0))

    def _lines(self, selection: Selection, functions: list[str]) -> dict[str, tuple[Line, ...]]:
        if not functions:
            return {}
        profile, repository = whole(self.querier.merge_by_location(selection)), self._repository(selection)
        found = {}
        for name in functions:
            of = lines_of_function(profile, name, _MOST_LINES)
            found[name] = tuple(
                Line(
                    one.file,
                    one.line,
                    one.total_value / of.total_value,
                    (repository and source_address(repository, one.file, one.line)) or "",
                )
                for one in sorted(of.lines, key=lambda one: -one.total_value)
                if one.file and one.total_value >= _LEAST_OF_A_LINE * of.total_value
            )
        return found

    def _repository(self, selection: Selection) -> Repository | None:
        step_ms = max(1, (selection.end_ms - selection.start_ms) // _MOMENTS)
        every, labels = replace(selection, adds_up=True), labels_to_query(self.repositories)
        series = whole(self.querier.select_series(every, step_ms, labels, None, average=False))
        return repository_of_series(series, self.repositories)
